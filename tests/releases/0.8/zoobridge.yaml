cluster: recorded
zookeeper: {connect: "127.0.0.1:23640", sessionTimeout: 30s, digestFile: digest}
http: {address: "127.0.0.1:0"}
rules:
  - {services: [orders], formats: [curator, spring, dubbo, dubbo3, serverset, nerve, hostport], names: ["*"], shared: true}
  - {formats: [], bindings: {paths: [/config]}}
imports:
  - {name: curator, format: curator, root: /legacy, namespace: default, addresses: [10.0.0.0/8], staticInstances: true,
      endpoints: true, labels: {team: shop}}
  - {name: dubbo, format: dubbo, root: /legacy-dubbo, namespace: default, addresses: [10.0.0.0/8], staticInstances: true}
  - {name: named, format: dubbo, root: /legacy-dubbo, namespace: default, addresses: [10.0.0.0/8], staticInstances: true,
      names: [com.acme.Prices], service: "{name}-{version}-{group}"}
bindings:
  - {name: both, namespace: default, configMap: both, path: /config/both, direction: both}
  - {name: down, namespace: default, configMap: down, path: /config/down, direction: to-zookeeper, form: properties}
