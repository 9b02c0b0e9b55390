{{- /* Rejects values that would have no effect. values.schema.json checks their names and types. */}}
{{- $name := .Release.Name }}

{{- $reserved := dict
  "env" (list "ADMIN" "BOOTSTRAP_DEADLINE" "BOOTSTRAP_STATE" "HOLDFAST_NAME" "NAMESPACE" "SETUP_FLAGS" "SETUP_POD" "STOP_WAIT_SECONDS")
  "podSpec" (list "containers" "hostname" "subdomain" "volumes")
}}
{{- range $section, $keys := $reserved }}
{{- range $keys }}
{{- if hasKey (get $.Values $section | default dict) . }}
{{- fail (printf "remove %s.%s: the chart sets it" $section .) }}
{{- end }}
{{- end }}
{{- end }}

{{- if and .Values.setup (has (.Values.admin | default "") (list "" "chart-backup")) }}
{{- fail "admin must be a user name other than chart-backup" }}
{{- end }}
{{- if contains "new" ((.Values.env).HOLDFAST_CLUSTER_STATE | toString | lower) }}
{{- fail (printf "a value cannot enable bootstrap: pass --set env.HOLDFAST_CLUSTER_STATE=null. A new cluster with setup=false needs the config map %s-bootstrap; see \"Install from rendered manifests\" in the manual" $name) }}
{{- end }}

{{- $env := .Values.env | default dict }}
{{- if hasKey $env "HOLDFAST_INSECURE_PLAINTEXT" }}
{{- fail "replace env.HOLDFAST_INSECURE_PLAINTEXT with the value insecurePlaintext" }}
{{- end }}
{{- range $key, $encrypted := dict "HOLDFAST_TLS_PLAINTEXT" "refuse" "HOLDFAST_TLS_PORTS" "all" }}
{{- if and (not $.Values.insecurePlaintext) (ne (get $env $key | default $encrypted | toString | lower) $encrypted) }}
{{- fail (printf "env.%s allows unencrypted traffic: remove it, or set insecurePlaintext=true" $key) }}
{{- end }}
{{- end }}

{{- /* An upgrade can correct `admin` and `rules` only while the setup is unfinished. */}}
{{- $settingUp := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-bootstrap") | dig "data" "setup_pod" "" }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and .Values.setup $current (not $settingUp) }}
{{- range (first $current.spec.template.spec.containers).env }}
{{- $key := get (dict "ADMIN" "admin" "SETUP_FLAGS" "rules") .name }}
{{- $installed := .value | default "" }}
{{- if and $key (ne $installed (get $.Values $key | default "" | toString)) }}
{{- $command := eq $key "admin" | ternary "holdfast user" "holdfast cluster rules" }}
{{- fail (printf "%s applies only at installation: set it to %q again, and use `%s`" $key $installed $command) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The chart changes no existing claim. In an upgrade, Kubernetes itself rejects a change of `storage`. */}}
{{- $claims := dict }}
{{- if .Release.IsInstall }}
{{- range until (include "holdfast.replicas" . | int) }}
{{- $_ := set $claims (printf "data-%s-%d" $name .) "storage" }}
{{- end }}
{{- end }}
{{- if and .Values.backup.schedule (not .Values.backup.claim) }}
{{- $_ := set $claims (print $name "-backups") "backup.storage" }}
{{- end }}
{{- range $claim, $key := $claims }}
{{- $wanted := eq $key "storage" | ternary $.Values.storage $.Values.backup.storage }}
{{- with (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim).spec }}
{{- $size := .resources.requests.storage }}
{{- if lt (include "holdfast.bytes" $size | float64) (include "holdfast.bytes" $wanted.size | float64) }}
{{- fail (printf "the claim %s is too small: enlarge it, or set %s.size=%s" $claim $key $size) }}
{{- end }}
{{- $class := .storageClassName | default "" }}
{{- if and $wanted.class (ne $wanted.class $class) }}
{{- fail (printf "the claim %s cannot change its class: set %s.class to %q, or leave it empty" $claim $key $class) }}
{{- end }}
{{- end }}
{{- end }}
