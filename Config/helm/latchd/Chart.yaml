apiVersion: v2
name: latchd
description: Locks and leader election with fencing tokens
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.27.0-0"
