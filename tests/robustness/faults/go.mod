module zoobridge/tests/robustness/faults

go 1.27

require (
	// Judges whether a history is linearizable.
	github.com/anishathalye/porcupine v1.3.1
	github.com/go-zookeeper/zk v1.0.4
)
