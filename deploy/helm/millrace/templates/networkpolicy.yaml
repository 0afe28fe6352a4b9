{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "millrace.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "millrace.selector" . | nindent 6 }}
  # Egress stays open, for DNS, the bucket, the sources of mirrors and the collector of traces.
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "millrace.selector" . | nindent 14 }}
      ports:
        - {port: peer}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
    - from:
        # Subcommands in the nodes' pods, the jobs, and the pod of `helm test`.
        - podSelector:
            matchLabels: {{- include "millrace.releaseLabels" . | nindent 14 }}
        {{- with .Values.networkPolicy.clientsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        {{- if not (include "millrace.tlsOnly" .) }}
        - {port: redis}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - {port: redis-tls}
        {{- end }}
    {{- with .Values.networkPolicy.httpFrom }}{{/* a rule with an empty list would admit everybody */}}
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - {port: http}
    {{- end }}
{{- end }}
