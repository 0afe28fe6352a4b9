{{- if not .Values.auth.existingSecret }}
{{- $name := include "millrace.fullname" . }}
{{- $kept := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- if and (not $kept) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- fail (printf "auth.existingSecret: the nodes run, but the Secret %s is missing, and new secrets would lock nodes and clients out: restore it, or name the Secret in use" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive `helm uninstall`, and so does the password for their data.
    helm.sh/resource-policy: keep
type: Opaque
data: {{- include "millrace.secrets" . | fromJson | toYaml | nindent 2 }}
{{- end }}
