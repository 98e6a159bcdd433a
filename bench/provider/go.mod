module zoobridge/bench/provider

go 1.27

// Registers the pod without the cost of a JVM.
require github.com/go-zookeeper/zk v1.0.4
