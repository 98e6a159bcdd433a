# A Dubbo 3 application, which consumers find by its instances.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: search-api
spec:
  replicas: 2
  selector:
    matchLabels: {app: search-api}
  template:
    metadata:
      labels: {app: search-api}
    spec:
      containers:
        - name: search-api
          image: registry.example/search-api:1
          ports:
            - {containerPort: 20880}
---
apiVersion: v1
kind: Service
metadata:
  name: search-api
  annotations:
    zoobridge.io/dubbo3: com.acme.SearchService
spec:
  selector: {app: search-api}
  ports:
    - {port: 20880}
