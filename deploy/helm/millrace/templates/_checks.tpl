{{/* The bytes of a size: 1536Mi, 1.5Gi, 2G or a number as Kubernetes writes them, or 512MiB as Millrace does. */}}
{{- define "millrace.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $text := toString . | trimSuffix "B" -}}
{{- $number := regexFind "^[0-9.]+(e[+]?[0-9]+)?" $text -}}
{{- mulf $number (get $units (trimPrefix $number $text) | default 0) | int64 -}}
{{- end }}

{{/* "true" if a pod exists and is ready. */}}
{{- define "millrace.podReady" -}}
{{- range dig "status" "conditions" list . }}
  {{- if and (eq .type "Ready") (eq .status "True") (not $.metadata.deletionTimestamp) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Refuses a rolling update if several of the first .count pods exist and none is ready, as after a failed installation.
Kubernetes would replace the highest pod and wait for ever, because that pod cannot get ready without the others.
*/}}
{{- define "millrace.checkStuck" -}}
{{- $name := include "millrace.fullname" .root }}
{{- $namespace := .root.Release.Namespace }}
{{- $pods := 0 }}
{{- $anyReady := false }}
{{- range until (int .count) }}
  {{- with lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) }}
    {{- $pods = add1 $pods }}
    {{- $anyReady = or $anyReady (include "millrace.podReady" .) }}
  {{- end }}
{{- end }}
{{- if and (gt $pods 1) (not $anyReady) }}
  {{- fail (printf "updateStrategy: no pod is ready, so a rolling update would never end: run `kubectl -n %s delete statefulset %s --cascade=foreground`, which keeps the volumes, and repeat this upgrade" $namespace $name) }}
{{- end }}
{{- end }}

{{/*
Refuses to create the StatefulSet beside volumes that do not fit it. Nodes without a pod may hold the majority of a
shard, and old nodes beside a restored one would be a second cluster behind the same Service.
*/}}
{{- define "millrace.checkVolumes" -}}
{{- $prefix := printf "data-%s-" (include "millrace.fullname" .) }}
{{- $highest := 0 }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
  {{- if and (regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name) .spec.volumeName }}
    {{- $highest = max $highest (trimPrefix $prefix .metadata.name | atoi) }}
  {{- end }}
{{- end }}
{{- if and (.Values.restore).from (gt $highest 0) }}
  {{- fail (printf "restore.from: the volume %s%d belongs to an earlier cluster: give the new release another name" $prefix $highest) }}
{{- else if ge $highest (int .Values.replicaCount) }}
  {{- fail (printf "replicaCount: the kept volume %s%d would have no pod: set replicaCount=%d, or delete that PersistentVolumeClaim if its node was decommissioned or never ran" $prefix $highest (add1 $highest)) }}
{{- end }}
{{- end }}

{{/* Refuses to start the nodes before a restore has succeeded, because they would found an empty cluster. */}}
{{- define "millrace.checkRestored" -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-restore" (include "millrace.fullname" .)) }}
  {{- $job := lookup "batch/v1" "Job" .metadata.namespace .metadata.name }}
  {{- if not (or ($.Values.restore).from (dig "status" "succeeded" 0 $job)) }}
    {{- fail (printf "restore.from: the restore has not succeeded: see `kubectl -n %s logs job/%s`, or set restore.from again if that job is gone" .metadata.namespace .metadata.name) }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Refuses a rolling update while one of the first .count pods is not ready and a higher one is. Kubernetes would stop the
higher pod first, and the two may hold the majority of a shard. Unready pods at the top are replaced before any other.
*/}}
{{- define "millrace.checkPods" -}}
{{- $unready := "" }}
{{- range until (int .count) }}
  {{- $name := printf "%s-%d" (include "millrace.fullname" $.root) . }}
  {{- if not (include "millrace.podReady" (lookup "v1" "Pod" $.root.Release.Namespace $name)) }}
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

{{- if and (ne .Values.service.type "ClusterIP") (not (include "millrace.tlsOnly" .)) (not .Values.service.allowPlaintext) }}
  {{- fail (printf "service.type: %s would expose the password, the entries and the console without TLS: set tls.enabled and tls.required, or service.allowPlaintext=true" .Values.service.type) }}
{{- end }}

{{- if and .Values.monitoring.prometheusRule.enabled (not .Values.monitoring.serviceMonitor.enabled) }}
  {{- fail "monitoring.prometheusRule.enabled: the rules need the labels that monitoring.serviceMonitor sets" }}
{{- end }}

{{- with .Values.locality.pods }}
  {{- if lt (len .) (int $.Values.replicaCount) }}
    {{- fail (printf "locality.pods: there are %d places for %d pods" (len .) (int $.Values.replicaCount)) }}
  {{- end }}
{{- end }}

{{- if and (.Values.backup).schedule (not .Values.backup.repository) }}
  {{- fail "backup.repository: a schedule needs a repository" }}
{{- end }}
{{- range $value, $repository := dict "backup.repository" (.Values.backup).repository "restore.from" (.Values.restore).from }}
  {{- if and (hasPrefix "/" (toString $repository)) (not ($.Values.backup).existingClaim) }}
    {{- fail (printf "%s: a directory needs backup.existingClaim" $value) }}
  {{- end }}
{{- end }}

{{- if and .Values.offline (ne .Values.updateStrategy "OnDelete") }}
  {{- fail "offline: set updateStrategy=OnDelete too, so that only the pods that you delete stop their server" }}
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
  {{- if ($.Values.restore).from }}
    {{- fail "restore.from: this release has nodes already: restore into a new release" }}
  {{- end }}
  {{- if eq $.Values.updateStrategy "RollingUpdate" }}
    {{- include "millrace.checkStuck" (dict "root" $ "count" .spec.replicas) }}
  {{- end }}
  {{- $wanted := int $.Values.replicaCount }}
  {{- if and (lt $wanted (int .spec.replicas)) (ne $wanted (int $.Values.scaleInTo)) }}
    {{- fail (printf "replicaCount: %d is less than the %d nodes that run: decommission the others, then set scaleInTo=%d too" $wanted (int .spec.replicas) $wanted) }}
  {{- end }}
  {{- if eq $.Values.updateStrategy "RollingUpdate" }}
    {{- include "millrace.checkPods" (dict "root" $ "count" (min $wanted (int .spec.replicas))) }}
  {{- end }}
{{- else }}
  {{- include "millrace.checkVolumes" . }}
  {{- include "millrace.checkRestored" . }}
{{- end }}
{{- if and (gt (int .Values.scaleInTo) 0) (gt (int .Values.replicaCount) (int .Values.scaleInTo)) }}
  {{- fail "scaleInTo: set it to 0 when the cluster grows, or it would let a later upgrade remove nodes that have replicas" }}
{{- end }}
{{- end }}
