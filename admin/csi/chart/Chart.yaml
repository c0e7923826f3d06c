apiVersion: v2
name: pstorage-csi
description: CSI driver that provides pstorage volumes to Kubernetes
type: application
version: 0.1.0
kubeVersion: ">= 1.31.0-0"
keywords: [storage, csi, block]
