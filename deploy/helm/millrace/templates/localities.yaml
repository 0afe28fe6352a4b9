{{- if .Values.locality.pods }}
# Each pod mounts the file with its name. The list is not in the pod template, so that scaling restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "millrace.fullname" . }}-localities
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
data:
  {{- range $i, $locality := .Values.locality.pods }}
  {{ include "millrace.fullname" $ }}-{{ $i }}: {{ dict "locality" $locality | toYaml | quote }}
  {{- end }}
{{- end }}
