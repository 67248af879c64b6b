apiVersion: v2
name: parent
description: An application that includes etcd as APISIX does. The proof copies like_bitnami into charts/.
version: 1.0.0
dependencies:
  - {name: etcd, version: 1.0.0, condition: etcd.enabled}
