{{/* The name of the CronJob, which may have 52 characters. */}}
{{- define "millrace.backupName" -}}
{{ include "millrace.fullname" . | trunc 45 | trimSuffix "-" }}-backup
{{- end }}

{{/* The fields of each container that runs a subcommand. */}}
{{- define "millrace.toolContainer" -}}
image: {{ include "millrace.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{/* The fields of a container that uses a repository. They end with volumeMounts, to which the caller adds its own. */}}
{{- define "millrace.repositoryContainer" -}}
{{ include "millrace.toolContainer" . }}
resources: {{- toYaml .Values.backup.resources | nindent 2 }}
{{- with .Values.backup.existingSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
volumeMounts:
  {{- if .Values.backup.existingClaim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
{{- end }}
