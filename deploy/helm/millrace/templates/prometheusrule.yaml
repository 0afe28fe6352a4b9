{{- if .Values.monitoring.prometheusRule.enabled }}
{{- $job := printf "job=%q" (include "millrace.job" .) }}
{{- $rules := .Files.Get "files/prometheus/millrace.rules.yml" | fromYaml }}
{{- $alerts := .Files.Get "files/prometheus/millrace.alerts.yml" | fromYaml }}
{{- $groups := concat $rules.groups $alerts.groups }}
{{- $nodeDown := dict }}
{{- /* No browser reaches a pod by its name, so the links lead to the forwarded port, as that to the console does. */}}
{{- $runbook := printf "%s://127.0.0.1:9646/runbook" (ternary "https" "http" (not (empty (include "millrace.tlsOnly" .)))) }}
{{- with .Values.monitoring.prometheusRule.runbookBase }}
  {{- $runbook = printf "%s/docs/reference/problems.md" (trimSuffix "/" .) }}
{{- end }}
{{- range $groups }}
{{- range $rule := .rules }}
  {{- /* Each selector gets this release's job. Otherwise two releases would record and alert everything twice. */}}
  {{- $expr := regexReplaceAll "\\bmillrace[_:][a-z0-9_:]+" $rule.expr (printf "${0}{%s}" $job) }}
  {{- $_ := set $rule "expr" ($expr | replace "}{" "," | replace "job=~\"millrace.*\"" $job) }}
  {{- if $rule.alert }}
    {{- /* Alertmanager routes by namespace, and most alerts aggregate that label away. */}}
    {{- $_ := set $rule.labels "namespace" $.Release.Namespace }}
    {{- $_ := set $rule.annotations "runbook_url" (printf "%s#%s" $runbook $rule.labels.code) }}
    {{- if eq $rule.alert "MillraceNodeDown" }}
      {{- $nodeDown = $rule }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "millrace.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "millrace.labels" . | fromYaml) .Values.monitoring.prometheusRule.labels | toYaml | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
    - name: millrace.kubernetes
      rules:
        # A pod that cannot be scheduled is no target, so MillraceNodeDown does not see it.
        - alert: MillracePodMissing
          expr: (count(up{ {{- $job -}} }) or vector(0)) < {{ .Values.replicaCount }}
          for: 5m
          labels: {{- merge (dict "job" (include "millrace.job" .)) $nodeDown.labels | toYaml | nindent 12 }}
          annotations:
            summary: "Prometheus finds {{ "{{ $value }}" }} of {{ .Values.replicaCount }} pods."
            runbook_url: {{ $nodeDown.annotations.runbook_url | quote }}
        {{- if (.Values.backup).schedule }}
        {{- $name := include "millrace.backupName" . }}
        {{- $cronJob := printf "{namespace=%q,cronjob=%q}" .Release.Namespace $name }}
        # The series come from kube-state-metrics. Without them the alert fires, because the age is unknown.
        - alert: MillraceBackupMissing
          expr: >-
            time() - (max(kube_cronjob_status_last_successful_time{{ $cronJob }}) or max(kube_cronjob_created{{ $cronJob }}) or vector(0))
            > {{ .Values.backup.alertAfterHours }} * 3600
          for: 15m
          labels: {severity: warning, job: {{ include "millrace.job" . | quote }}, namespace: {{ .Release.Namespace | quote }}}
          annotations:
            summary: No backup of the last {{ .Values.backup.alertAfterHours }} h is known. Read the logs of the CronJob {{ $name }}.
        {{- end }}
{{- end }}
