# The configuration of the demo's bridge, which grants everything. The demo puts the address of its own server here.
cluster: demo
zookeeper:
  connect: 127.0.0.1:2181
  sessionTimeout: 10s
rules:
  - formats: [curator, dubbo, dubbo3, spring, serverset, nerve, hostport]
    names: ["*"]
    shared: true
imports:
  - name: legacy
    format: dubbo
    root: /dubbo
    namespace: legacy
    service: "{name}"
    names: [com.acme.BillingService]
    addresses: [10.0.1.0/24, 10.244.0.0/16]
