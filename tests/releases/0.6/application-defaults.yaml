# The application's own settings.
image: ""
replicas: 1
env: []
# It must succeed only once the application has started.
readinessProbe: {}

# See docs/guides/application-chart.md.
zoobridge:
  # The switch: whether the bridge publishes the pods. Otherwise they register themselves.
  enabled: false
  # What the application registers today: [dubbo], [dubbo, dubbo3], [dubbo3] or [spring].
  formats: []
  dubbo:
    # The registry's address as the application has it today, with its parameters. It may refer to `env`, as $(NAME),
    # but not for its `?`.
    address: ""
    # The system property that gets the new address.
    property: dubbo.registry.address
    # A variable that gets it instead, such as DUBBO_REGISTRY_ADDRESS. An address with credentials needs one.
    addressVariable: ""
    # The release of Dubbo, such as "3.3". Only the format dubbo3 needs it.
    version: ""
    # The application's dubbo.protocol.port, if consumers must reach it at the node's address.
    hostPort: 0
    # The bridge's config.paths.staging, after its chroot if it has one.
    stagingRoot: /staging
  spring:
    # The name under which consumers find the application. It also sets spring.application.name.
    name: ""
    # The port that consumers call.
    port: 0
    # It replaces spring.cloud.zookeeper.discovery.metadata.
    metadata: {}
