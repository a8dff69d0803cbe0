apiVersion: v2
name: codeco-node-agent
description: "Node agents of one cluster of a CODECO fleet, one on each node"
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.29.0-0"
