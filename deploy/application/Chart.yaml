apiVersion: v2
name: application
description: An example of a Dubbo or Spring Cloud application that zoobridge publishes
version: 1.1.0
