# The tag defaults to the chart's appVersion. Quote a tag or a user name that looks like a number, or use --set-string.
image: {repository: holdfast, tag: "", pullPolicy: IfNotPresent}
# From 1 to 7. By default a new cluster gets 3 pods, and `helm upgrade` keeps their number.
# Before you lower it by one, run `holdfast cluster leave --drain` for the pod with the highest number.
replicas: ""
# For new claims. To change the size later, see "Enlarge the volumes" in the manual.
storage: {size: 10Gi, class: ""}
# Half of the memory limit is for the watchers that the default http_connections allows.
resources:
  requests: {cpu: 250m, memory: 256Mi}
  limits: {memory: 1Gi}
# Further settings of the nodes, such as HOLDFAST_LOG_FORMAT: json. They replace the chart's, but the ports are fixed.
# For IPv6, set HOLDFAST_HTTP_ADDR: "[::]:7600" and HOLDFAST_PEER_ADDR: "[::]:7700".
env: {}
# Further fields of every pod, such as nodeSelector, tolerations or imagePullSecrets. Each replaces the chart's field.
# Members prefer separate machines unless you set affinity.podAntiAffinity, which does not apply to jobs.
podSpec: {}
# A secret with tls.crt, tls.key and ca.crt, valid for *.RELEASE.NAMESPACE.svc and RELEASE-http.NAMESPACE.svc.
# By default it is RELEASE-tls, which the setup generates.
tlsSecret: ""
# Allow unencrypted traffic, for example inside a service mesh. Unless you set tlsSecret, this turns TLS off.
# To change it for a running cluster, see "Enable TLS on running pods" in the manual.
insecurePlaintext: false
# How long a deleted pod keeps voting while another member is unhealthy. Stopping all pods takes this long too.
stopWaitSeconds: 40

# Create the missing secrets, bootstrap the cluster, and apply `admin` and `rules` once, at installation.
# With `helm template` or Argo CD, you create the secrets: see "Install from rendered manifests" in the manual.
# If it is false, you also set the rules and create the users, including chart-backup.
setup: true
# The password is in the secret RELEASE-admin.
admin: admin
rules: --join voter --replace-after 60 --rebalance-on-join on --ready-after-sweep on

backup:
  # A cron schedule, such as "@hourly". The job logs in as chart-backup, with the password in the secret RELEASE-backup.
  schedule: ""
  keep: 7
  # An existing volume claim. By default the chart creates RELEASE-backups, which outlives the release.
  claim: ""
  storage: {size: 20Gi, class: ""}

# CLAIM/FILE: an image that `helm install` restores, once. Existing volumes keep their records and their old Raft state.
restore: ""
# Lets the restore bring back users, tokens or rights that may have been revoked. The restore job's log lists them.
acceptReturningAccess: false
# The pod, from 0 to 2, whose volume receives an image from another claim. One machine must be able to mount both.
# It is required if any pod still has a volume.
restorePod: ""
