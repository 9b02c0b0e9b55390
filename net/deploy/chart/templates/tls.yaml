{{- /*
Generates the certificates once. Like the other secrets it is a hook, so it outlives a rollback and an uninstall. The
key of the CA is discarded, so the certificate lasts as long as the CA.
*/}}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $secret := include "holdfast.tlsSecret" . }}
{{- $generates := and .Values.setup $secret (not .Values.tlsSecret) (include "holdfast.connected" .) }}
{{- if and $generates (not (lookup "v1" "Secret" $namespace $secret)) }}
{{- $service := print $name "-http" }}
{{- $hosts := list "localhost" $service (print $service "." $namespace) }}
{{- range list "svc" "svc.cluster.local" }}
{{- $hosts = concat $hosts (list (printf "*.%s.%s.%s" $name $namespace .) (printf "%s.%s.%s" $service $namespace .)) }}
{{- end }}
{{- $ca := genCA "Holdfast members" 3650 }}
{{- $certificate := genSignedCert "Holdfast member" (list "127.0.0.1" "::1") $hosts 3650 $ca }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
type: kubernetes.io/tls
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
