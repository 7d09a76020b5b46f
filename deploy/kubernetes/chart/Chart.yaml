apiVersion: v2
name: conclave
description: An etcd-compatible replicated key-value store with mutual TLS
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/conclave-kv/conclave
