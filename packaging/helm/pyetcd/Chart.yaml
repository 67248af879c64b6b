apiVersion: v2
name: pyetcd
description: etcd v3.7 in Python, as a StatefulSet whose members heal themselves
type: application
version: 0.9.0
appVersion: "3.7.5"
