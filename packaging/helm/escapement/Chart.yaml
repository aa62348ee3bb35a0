apiVersion: v2
name: escapement
description: The nodes of an Escapement cluster, and an agent that runs containers as Kubernetes Jobs
version: 0.6.0
kubeVersion: ">=1.29.0-0"
