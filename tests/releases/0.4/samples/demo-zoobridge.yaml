# The configuration of the demo's bridge, which grants everything. The demo puts the address of its own server here.
cluster: demo
zookeeper:
  connect: 127.0.0.1:2181
  sessionTimeout: 10s
rules:
  - formats: [curator, dubbo, dubbo3, spring, serverset, nerve, hostport]
    names: ["*"]
