# The bridge's configuration; config/zoobridge.yaml of the repository shows every key with its default.

# The name of this Kubernetes cluster in ZooKeeper. On an ensemble that other clusters use too, each needs a name of its
# own: docs/operations/deployment.md shows how to get one.
cluster: kubernetes
zookeeper:
  connect: zookeeper:2181
rules:
  # An example: Services of the shop may ask, by annotation, for a Curator service whose name begins with "shop.".
  - namespaces: ["shop"]
    formats: [curator]
