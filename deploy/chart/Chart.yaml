apiVersion: v2
name: zoobridge
description: A bridge between Kubernetes and ZooKeeper for service discovery, with its own ZooKeeper-compatible server
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.23.0-0"
