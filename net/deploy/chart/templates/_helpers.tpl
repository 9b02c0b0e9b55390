{{- define "holdfast.podDefaults" -}}
automountServiceAccountToken: false
# Service links would add HOLDFAST_* variables, which the node reads as configuration.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise every mount makes the node's private files accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "holdfast.antiAffinity" -}}
preferredDuringSchedulingIgnoredDuringExecution:
  - weight: 100
    podAffinityTerm:
      topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {app: {{ .Release.Name }}}
{{- end }}

{{/* The fields of a .member's pod, or else of a job's. A field of podSpec replaces the default. */}}
{{- define "holdfast.pod" }}
{{- $pod := include "holdfast.podDefaults" . | fromYaml }}
{{- if .member }}
{{- $_ := set $pod "terminationGracePeriodSeconds" (add .root.Values.stopWaitSeconds 30) }}
{{- end }}
{{- range $field, $value := .root.Values.podSpec }}
{{- $_ := set $pod $field $value }}
{{- end }}
{{- $affinity := $pod.affinity | default dict | deepCopy }}
{{- if not .member }}
{{- $_ := set $pod "restartPolicy" "Never" }}
{{- /* With one member in each zone, a job that avoids the members could run nowhere. */}}
{{- $_ := unset $affinity "podAntiAffinity" }}
{{- else if not (hasKey $affinity "podAntiAffinity") }}
{{- $_ := set $affinity "podAntiAffinity" (include "holdfast.antiAffinity" .root | fromYaml) }}
{{- end }}
{{- set $pod "affinity" $affinity | toYaml }}
{{- end }}

{{/* A value as text. Helm would print a large number with an exponent. */}}
{{- define "holdfast.text" }}{{ kindIs "string" . | ternary . (toJson .) }}{{ end }}

{{/* A subdirectory, because a new volume may already contain lost+found. */}}
{{- define "holdfast.dataDir" }}{{ (.Values.env).HOLDFAST_DATA_DIR | default "/data/holdfast" }}{{ end }}

{{- define "holdfast.container" -}}
name: holdfast
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | include "holdfast.text" }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The number of bytes in a quantity such as 1.5Gi. */}}
{{- define "holdfast.bytes" }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- $decimal := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 }}
{{- $binary := dict "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- mulf (trimSuffix $unit (toString .)) (get (merge $decimal $binary) $unit | default 1) }}
{{- end }}

{{- define "holdfast.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}

{{/* Empty under `helm template`, where `lookup` finds nothing. A cluster returns a list even if it has no claims. */}}
{{- define "holdfast.connected" }}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Helm forgets an earlier --set, so the default is the current number of pods. */}}
{{- define "holdfast.replicas" }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "replicas" 0 | int }}
{{- if not (or .Values.replicas $current) }}
{{- range untilStep 3 7 1 }}
{{- $claim := printf "data-%s-%d" $.Release.Name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "set replicas: the claim %s exists, so the cluster may have more than three members" $claim) }}
{{- end }}
{{- end }}
{{- end }}
{{- $replicas := .Values.replicas | default $current | default 3 | int }}
{{- if lt $replicas (sub (min $current 7) 1) }}
{{- $advice := "lower it by one at a time, each time after `holdfast cluster leave --drain` for the last pod" }}
{{- fail (printf "replicas would fall from %d to %d: %s" $current $replicas $advice) }}
{{- end }}
{{- $replicas }}
{{- end }}

{{/* The secret with the certificates, or nothing without TLS. Pods that are migrating to TLS allow plaintext too. */}}
{{- define "holdfast.tlsSecret" }}
{{- if .Values.tlsSecret }}{{ .Values.tlsSecret }}
{{- else if or (not .Values.insecurePlaintext) (.Values.env).HOLDFAST_TLS_PLAINTEXT }}{{ .Release.Name }}-tls
{{- end }}
{{- end }}

{{- define "holdfast.scheme" }}http{{ if include "holdfast.tlsSecret" . }}s{{ end }}{{ end }}

{{/* What the peer port of a pod with these variables accepts: plaintext, both or tls. */}}
{{- define "holdfast.peerProtocol" }}
{{- if or (not .HOLDFAST_TLS_CERT) (eq (.HOLDFAST_TLS_PORTS | toString | lower) "http") }}plaintext
{{- else if eq (.HOLDFAST_TLS_PLAINTEXT | toString | lower) "accept" }}both
{{- else }}tls
{{- end }}
{{- end }}

{{/* Fails if pods with these .variables could not connect to the running ones, which would stall the rollout. */}}
{{- define "holdfast.checkRollout" }}
{{- $release := .root.Release }}
{{- with lookup "apps/v1" "StatefulSet" $release.Namespace $release.Name }}
{{- $running := dict }}
{{- range (first .spec.template.spec.containers).env }}{{ $_ := set $running .name .value }}{{ end }}
{{- $change := print (include "holdfast.peerProtocol" $running) " to " (include "holdfast.peerProtocol" $.variables) }}
{{- $manual := "see \"Enable TLS on running pods\" in the manual" }}
{{- if eq $change "plaintext to tls" }}
{{- fail (print "the running pods have no TLS: set insecurePlaintext=true to keep it that way, or " $manual) }}
{{- else if eq $change "tls to plaintext" }}
{{- fail (print "the running pods require TLS: keep their values of insecurePlaintext and tlsSecret, or " $manual) }}
{{- end }}
{{- $wanted := include "holdfast.tlsSecret" $.root }}
{{- range .spec.template.spec.volumes }}
{{- if and (eq .name "tls") $wanted (not $.root.Values.tlsSecret) (ne $wanted (.secret).secretName) }}
{{- fail (printf "the running pods would not trust generated certificates: set tlsSecret=%s" .secret.secretName) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The pod of a job that runs .script, in which `login` authenticates. It mounts .claim at /backups. */}}
{{- define "holdfast.client" -}}
{{ include "holdfast.pod" (dict "root" .root) }}
containers:
  - {{ include "holdfast.container" .root | indent 4 | trim }}
    command:
      - sh
      - -ec
      - |
        login() { HOLDFAST_TOKEN=`holdfast login chart-backup --print --ttl 1h </etc/holdfast-backup/password`; }
        export HOLDFAST_TOKEN
        {{ .script }}
    env:
      - name: HOLDFAST_ENDPOINT
        value: {{ include "holdfast.scheme" .root }}://{{ .root.Release.Name }}-http.{{ .root.Release.Namespace }}.svc:7600
      {{- if include "holdfast.tlsSecret" .root }}
      - {name: HOLDFAST_CA, value: /etc/holdfast-backup/ca.crt}
      {{- end }}
    volumeMounts:
      - {name: secrets, mountPath: /etc/holdfast-backup, readOnly: true}
      {{- if .claim }}
      - {name: backups, mountPath: /backups}
      {{- end }}
volumes:
  - name: secrets
    projected:
      sources:
        - secret: {name: {{ .root.Release.Name }}-backup}
        {{- with include "holdfast.tlsSecret" .root }}
        - secret: {name: {{ . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
  {{- with .claim }}
  - {name: backups, persistentVolumeClaim: {claimName: {{ . }}}}
  {{- end }}
{{- end }}
