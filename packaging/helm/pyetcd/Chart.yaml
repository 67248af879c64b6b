apiVersion: v2
name: pyetcd
description: etcd v3.7 in Python, as a StatefulSet whose members join as learners
type: application
version: 0.1.0
appVersion: "3.7.5"
