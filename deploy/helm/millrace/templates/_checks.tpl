{{/* The bytes of a size: 1536Mi, 1.5Gi, 2G or a number as Kubernetes writes them, or 512MiB as Millrace does. */}}
{{- define "millrace.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $text := toString . | trimSuffix "B" -}}
{{- $number := regexFind "^[0-9.]+(e[+]?[0-9]+)?" $text -}}
{{- mulf $number (get $units (trimPrefix $number $text) | default 0) | int64 -}}
{{- end }}

{{/*
Refuses a rolling update while one of the first .count pods is not ready and a higher one is. Kubernetes would stop the
higher pod first, and the two may hold the majority of a shard. Unready pods at the top are replaced before any other.
*/}}
{{- define "millrace.checkPods" -}}
{{- $unready := "" }}
{{- range until (int .count) }}
  {{- $name := printf "%s-%d" (include "millrace.fullname" $.root) . }}
  {{- $pod := lookup "v1" "Pod" $.root.Release.Namespace $name }}
  {{- $ready := false }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}
      {{- $ready = true }}
    {{- end }}
  {{- end }}
  {{- if not $ready }}
    {{- $unready = $name }}
  {{- else if $unready }}
    {{- fail (printf "updateStrategy: %s is not ready, and a rolling update would stop %s too: wait for the pod, or set updateStrategy=OnDelete and delete it first, as docs/how-to/kubernetes.md describes" $unready $name) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Refuses the wrong values that values.schema.json cannot describe. Each message begins with the value's name. */}}
{{- define "millrace.check" -}}
{{- $budget := include "millrace.bytes" .Values.memory | int64 }}
{{- if lt $budget 67108864 }}
  {{- fail (printf "memory: %s is less than 64MiB" .Values.memory) }}
{{- end }}
{{- with dig "resources" "limits" "memory" "" .Values.AsMap }}
  {{- if gt (mul $budget 3) (mul (include "millrace.bytes" . | int64) 2) }}
    {{- fail (printf "memory: %s is more than two thirds of resources.limits.memory (%v), so that the kernel could kill a busy node" $.Values.memory .) }}
  {{- end }}
{{- end }}

{{- with .Values.tls }}
  {{- if and .enabled (eq (empty .existingSecret) (empty .certManager.issuerRef.name)) }}
    {{- fail "tls.enabled: set exactly one of tls.existingSecret and tls.certManager.issuerRef.name" }}
  {{- end }}
  {{- if and (not .enabled) (or .existingSecret .certManager.issuerRef.name) }}
    {{- fail "tls.enabled: a certificate is named, but TLS is off" }}
  {{- end }}
{{- end }}

{{- if and .Values.monitoring.prometheusRule.enabled (not .Values.monitoring.serviceMonitor.enabled) }}
  {{- fail "monitoring.prometheusRule.enabled: the rules need the labels that monitoring.serviceMonitor sets" }}
{{- end }}

{{- with .Values.locality.pods }}
  {{- if lt (len .) (int $.Values.replicaCount) }}
    {{- fail (printf "locality.pods: there are %d places for %d pods" (len .) (int $.Values.replicaCount)) }}
  {{- end }}
{{- end }}

{{- $taken := list "config" "data" "advertise" "join" "bootstrap-expect" "shards" "replicas" "memory"
  "client-addr" "peer-addr" "gossip-addr" "http-addr" "http-hosts" "port" "tls-port" "peer-tls" "http-tls"
  "requirepass" "requirepass-file" "cluster-secret-file" "http-token-file"
  "tls-cert-file" "tls-key-file" "tls-ca-cert-file" "tls-auth-clients" }}
{{- range $flag, $_ := .Values.settings }}
  {{- if has $flag $taken }}
    {{- fail (printf "settings.%s: the chart sets this flag from other values" $flag) }}
  {{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "millrace.fullname" .) }}
  {{- $wanted := int $.Values.replicaCount }}
  {{- if and (lt $wanted (int .spec.replicas)) (ne $wanted (int $.Values.scaleInTo)) }}
    {{- fail (printf "replicaCount: %d is less than the %d nodes that run: decommission the others, then set scaleInTo=%d too" $wanted (int .spec.replicas) $wanted) }}
  {{- end }}
  {{- if eq $.Values.updateStrategy "RollingUpdate" }}
    {{- include "millrace.checkPods" (dict "root" $ "count" (min $wanted (int .spec.replicas))) }}
  {{- end }}
{{- end }}
{{- if and (gt (int .Values.scaleInTo) 0) (gt (int .Values.replicaCount) (int .Values.scaleInTo)) }}
  {{- fail "scaleInTo: set it to 0 when the cluster grows, or it would let a later upgrade remove nodes that have replicas" }}
{{- end }}
{{- end }}
