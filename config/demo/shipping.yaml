# The application whose calls the demo shifts from VMs to pods in steps.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shipping
spec:
  replicas: 2
  selector:
    matchLabels: {app: shipping}
  template:
    metadata:
      labels: {app: shipping}
    spec:
      containers:
        - name: shipping
          image: registry.example/shipping:1
          ports:
            - {containerPort: 20880}
---
apiVersion: v1
kind: Service
metadata:
  name: shipping
  annotations:
    zoobridge.io/dubbo: com.acme.ShippingService:1.0.0
    zoobridge.io/traffic: "0%"
spec:
  selector: {app: shipping}
  ports:
    - {port: 20880}
