# Small nodes, because all machines share one host. The chart of 1.2.0 takes these values too.
image: {repository: images.test/millrace, tag: dev, pullPolicy: Never}
memory: 256MiB
resources: {requests: {cpu: 100m, memory: 128Mi}}
settings: {ballast: 1MiB}
nodeSelector: {pool: shared}
