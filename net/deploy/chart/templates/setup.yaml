{{- /*
The config map RELEASE-bootstrap tells starting pods whether to bootstrap, and which one creates the users. A hook
writes it before the installation, and another overwrites it once the cluster is secured. Helm does not manage hooks, so
a rollback or an uninstall changes neither the config map nor the secrets.

Without a cluster, every rendering looks like the first installation. The operator then creates these objects.
*/}}
{{- $connected := include "holdfast.connected" . }}
{{- $name := .Release.Name }}
{{- $state := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-bootstrap")).data | default dict }}
{{- $restores := and .Values.restore (ne .Values.restore ($state.restored | default "")) }}
{{- if and $restores (or .Release.IsUpgrade (not .Values.setup)) }}
{{- fail "restore needs a stopped cluster and setup=true: run `helm uninstall`, which keeps the volumes, then `helm install`" }}
{{- end }}
{{- $restored := .Values.restore | default $state.restored | default "" }}
{{- if and .Values.setup .Release.IsInstall }}

{{- range $secret, $key := dict "token" "token" "admin" "password" "backup" "password" }}
{{- if and $connected (not (lookup "v1" "Secret" $.Release.Namespace (print $name "-" $secret))) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ $secret }}
  annotations: {helm.sh/hook: pre-install}
stringData: { {{- $key }}: {{ randAlphaNum 48 | quote }}}
{{- end }}
{{- end }}

{{- /* The pods that have a volume. */}}
{{- $pods := list }}
{{- range until 7 }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
{{- end }}
{{- $first := print $name "-0" }}

{{- if or $restores (and .Values.restore (not $pods)) }}
{{- if not (regexMatch "^[a-z0-9.-]+/.+" .Values.restore) }}{{ fail "restore must be CLAIM/FILE" }}{{ end }}
{{- $source := splitn "/" 2 .Values.restore }}
{{- if and $connected (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $source._0)) }}
{{- fail (printf "restore names the claim %s, which does not exist" $source._0) }}
{{- end }}
{{- /* An image on a pod's volume is restored there, because two volumes may be on different machines. */}}
{{- $inPlace := has (trimPrefix "data-" $source._0) $pods }}
{{- if $inPlace }}
{{- $first = trimPrefix "data-" $source._0 }}
{{- else if regexMatch "^[0-2]$" (toString .Values.restorePod) }}
{{- $first = print $name "-" .Values.restorePod }}
{{- else if $pods }}
{{- /* Only the operator knows which machines can mount both volumes. */}}
{{- fail (printf "restore: set restorePod to 0, 1 or 2: a pod whose machine can also mount the claim %s" $source._0) }}
{{- end }}
{{- if ge (splitList "-" $first | last | int) (include "holdfast.replicas" . | int) }}
{{- fail (printf "restore needs the pod %s: raise replicas" $first) }}
{{- end }}
{{- range $pods }}
{{- if lookup "v1" "Pod" $.Release.Namespace . }}
{{- fail (printf "restore needs a stopped cluster: wait until the pod %s is gone" .) }}
{{- end }}
{{- end }}
{{- /* Only the importing pod compares the image with its state, so it must have one if any pod does. */}}
{{- $hasConsent := eq (toString .Values.acceptReturningAccess) "true" }}
{{- if and $pods (not (has $first $pods)) (not $hasConsent) }}
{{- fail (printf "restore: %s has no volume, so nothing would show which revoked access returns: set restorePod to one of %v, or acceptReturningAccess=true" $first $pods) }}
{{- end }}
{{- /* A hook replaces an object of its name, so the claim must be known to be missing. */}}
{{- if and $connected (not (has $first $pods)) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $first }}
  labels: {app: {{ $name }}}
  annotations: {helm.sh/hook: pre-install}
spec: {{- include "holdfast.claim" .Values.storage | nindent 2 }}
{{- end }}
{{- range $index, $pod := prepend $pods $first | uniq }}
{{- $consent := ternary " --accept-returning-access" "" $hasConsent }}
{{- $mountsSource := and (eq $pod $first) (not $inPlace) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $pod }}-restore
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "{{ add1 $index }}"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- if not $connected }}
  # Rendered without a cluster, so every sync would repeat the restore. Use `helm install` to restore.
  suspend: true
  {{- end }}
  backoffLimit: 2
  template:
    spec: {{- include "holdfast.pod" (dict "root" $) | nindent 6 }}
      containers:
        - {{ include "holdfast.container" $ | indent 10 | trim }}
          command:
            - sh
            - -ec
            - |
              {{- if eq $pod $first }}
              holdfast restore "$IMAGE" --dry-run --data-dir "$DIR"{{ $consent }}
              {{- end }}
              {{- if has $pod $pods }}
              [ ! -e "$DIR" ] || holdfast recover "$DIR" --set-aside
              {{- end }}
              {{- if eq $pod $first }}
              holdfast import "$IMAGE" --name {{ $pod }} --data-dir "$DIR"{{ $consent }}
              {{- end }}
          env:
            - {name: DIR, value: {{ include "holdfast.dataDir" $ | quote }}}
            - {name: IMAGE, value: {{ print (ternary "/data/" "/backups/" $inPlace) $source._1 | quote }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if $mountsSource }}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- end }}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $pod }}}}
        {{- if $mountsSource }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ $source._0 }}}}
        {{- end }}
{{- end }}
{{- end }}
{{- if $connected }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  annotations: {helm.sh/hook: pre-install, helm.sh/hook-weight: "10"}
data:
  # Existing volumes belong to a cluster, unless its bootstrap never ended.
  cluster_state: {{ if .Values.restore }}existing{{ else if $pods }}{{ $state.cluster_state | default "existing" }}{{ else }}new{{ end }}
  deadline: {{ now | dateModify "1h" | unixEpoch | quote }}
  setup_pod: {{ $first }}
  restored: {{ quote $restored }}
{{- end }}
{{- end }}

{{- /* An upgrade completes an installation that has timed out. */}}
{{- if and $connected .Values.setup (or .Release.IsInstall $state.setup_pod) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-setup
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    spec: {{- include "holdfast.client" (dict "root" . "script" "until login; do sleep 2; done") | nindent 6 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  annotations: {helm.sh/hook: "post-install,post-upgrade", helm.sh/hook-weight: "10"}
data: {cluster_state: existing, restored: {{ quote $restored }}}
{{- end }}
