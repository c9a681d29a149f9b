apiVersion: v2
name: portolan
description: Registry for container images and other OCI artifacts at the edge
type: application
version: 0.7.0
appVersion: "0.7.0"
