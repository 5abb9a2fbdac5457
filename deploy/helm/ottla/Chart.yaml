apiVersion: v2
name: ottla
description: An Apache Kafka-compatible broker
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.25.0-0"
