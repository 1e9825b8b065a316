apiVersion: v2
name: tidemark
description: A Tidemark cluster, with TLS, logins and its own etcd
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.28.0-0" # pods carry their index as a label
home: https://github.com/tidemark-io/tidemark
