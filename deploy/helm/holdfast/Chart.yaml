apiVersion: v2
name: holdfast
description: A Holdfast cluster with TLS, authentication, backups and agents
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.29.0-0"
