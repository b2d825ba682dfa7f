apiVersion: v2
name: ottla
description: Event streaming broker that is compatible with Apache Kafka
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.21.0-0"
