apiVersion: v2
name: codeco-hub
description: "Hub of a CODECO fleet: admits clusters, takes applications, and says where they are and why"
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.29.0-0"
