# `helm test` logs in through the client Service, and passes when every shard has its leader and all its replicas.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "millrace.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "millrace.podBasics" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: status
      {{- include "millrace.toolContainer" . | nindent 6 }}
      args: [status, --wait, --timeout=2m]
      env: {{- include "millrace.cliEnv" (dict "root" . "host" (include "millrace.host" .)) | nindent 8 }}
      resources:
        requests: {cpu: 10m, memory: 64Mi}
        limits: {memory: 64Mi}
      volumeMounts: {{- include "millrace.secretMounts" . | nindent 8 }}
  volumes: {{- include "millrace.secretVolumes" (dict "root" . "keys" (list "password")) | nindent 4 }}
