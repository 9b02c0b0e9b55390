# kube-apiserver on $endpoints, and kubectl for it. It listens on loopback at $PORT+8. Source common.sh first.
port=$((${PORT:-26400} + 8))
require_free $port
prefix=/kube-$$-$RANDOM
openssl genrsa -out "$work/accounts.key" 2048 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" >"$work/tokens"
: >"$work/config"
kubectl=(kubectl --kubeconfig "$work/config" --cache-dir "$work/cache" --server "https://127.0.0.1:$port"
  --certificate-authority "$work/certs/apiserver.crt" --token "$token")
k() { "${kubectl[@]}" --request-timeout 30s "$@"; }
maps=/api/v1/namespaces/judge/configmaps

launch() {
  kube-apiserver --etcd-servers "$endpoints" --etcd-prefix $prefix --bind-address 127.0.0.1 --secure-port "$port" \
    --advertise-address 127.0.0.1 --endpoint-reconciler-type none --cert-dir "$work/certs" \
    --token-auth-file "$work/tokens" --authorization-mode RBAC --service-cluster-ip-range 10.0.0.0/24 \
    --service-account-issuer https://127.0.0.1 --service-account-key-file "$work/accounts.key" \
    --service-account-signing-key-file "$work/accounts.key" --event-ttl 5s "$@" >>"$work/apiserver.log" 2>&1 &
  server=$!
}

serve() {
  launch "$@"
  within 180 "kube-apiserver is ready ($*)" k get --raw /readyz
}
