apiVersion: v2
name: millrace
description: A sharded, replicated, durable stream server that speaks the Redis protocol
type: application
version: 1.3.0
appVersion: "1.3.0"
kubeVersion: ">=1.27.0-0"
keywords: [streams, queue, redis, raft]
annotations:
  artifacthub.io/license: Apache-2.0
