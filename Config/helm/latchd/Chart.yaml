apiVersion: v2
name: latchd
description: Locks and leader election with fencing tokens
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.27.0-0"
