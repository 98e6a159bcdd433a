# A Service in the other four formats.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: search
spec:
  replicas: 2
  selector:
    matchLabels: {app: search}
  template:
    metadata:
      labels: {app: search}
    spec:
      containers:
        - name: search
          image: registry.example/search:1
          ports:
            - {containerPort: 8983}
---
apiVersion: v1
kind: Service
metadata:
  name: search
  annotations:
    zoobridge.io/spring: search
    zoobridge.io/serverset: search
    zoobridge.io/nerve: search
    zoobridge.io/hostport: search
spec:
  selector: {app: search}
  ports:
    - {port: 8983}
