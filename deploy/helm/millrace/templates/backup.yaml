{{- if and (.Values.backup).schedule (not (include "millrace.restoreOnly" .)) }}
{{- $backup := .Values.backup }}
{{- /* The chart's labels win over podLabels, so that no selector takes this pod for a node. */}}
{{- $labels := set (include "millrace.releaseLabels" . | fromYaml) "app.kubernetes.io/component" "backup" }}
{{- $login := include "millrace.cliEnv" (dict "root" . "host" (include "millrace.host" .)) | fromYamlArray }}
{{- $env := include "millrace.backupEnv" (dict "root" . "own" list) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "millrace.backupName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "millrace.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ mul $backup.timeoutHours 3600 }}
      template:
        metadata:
          labels: {{- merge $labels (.Values.podLabels | default dict) | toYaml | nindent 12 }}
          {{- with .Values.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          {{- include "millrace.podBasics" . | nindent 10 }}
          restartPolicy: Never
          # The image has no shell, so each step is a container. Nothing is pruned unless the backup has succeeded.
          initContainers:
            - name: init
              args:
                - backup
                - init
                - {{ quote $backup.repository }}
                - --if-missing
                {{- range $backup.recipients }}
                - --recipient={{ . }}
                {{- end }}
              env: {{- $env | nindent 16 }}
              {{- include "millrace.repositoryContainer" . | nindent 14 }}
            - name: create
              args: [backup, create, {{ quote $backup.repository }}, --rate={{ int $backup.rate }}{{ if $backup.withoutCold }}, --without-cold{{ end }}]
              env: {{- include "millrace.backupEnv" (dict "root" . "own" $login) | nindent 16 }}
              {{- include "millrace.repositoryContainer" . | nindent 14 }}
                {{- include "millrace.secretMounts" . | nindent 16 }}
          containers:
            - name: prune
              args: [backup, prune, {{ quote $backup.repository }}, --keep-last={{ int $backup.keepLast }}, --keep-daily={{ int $backup.keepDaily }}, --yes]
              env: {{- $env | nindent 16 }}
              {{- include "millrace.repositoryContainer" . | nindent 14 }}
          volumes:
            {{- include "millrace.secretVolumes" (dict "root" . "keys" (list "password")) | nindent 12 }}
            {{- include "millrace.repositoryVolumes" . | trim | nindent 12 }}
{{- end }}
