# Three Holdfast nodes with revision history, on six loopback ports from $PORT. Source common.sh first.
nodes=()
node_url() { echo "http://127.0.0.1:$((PORT + $1))"; }
endpoints=$(node_url 0),$(node_url 1),$(node_url 2)

# start_node NUMBER
start_node() {
  "$HOLDFAST" serve --name "n$1" --data-dir "$work/n$1" --cluster-state new --insecure-loopback \
    --http-addr "127.0.0.1:$((PORT + $1))" --peer-addr "127.0.0.1:$((PORT + 3 + $1))" \
    --initial-members "n0=127.0.0.1:$((PORT + 3)),n1=127.0.0.1:$((PORT + 4)),n2=127.0.0.1:$((PORT + 5))" \
    >>"$work/n$1.log" 2>&1 &
  nodes[$1]=$!
}

all_ready() { curl -sSf --fail-early --max-time 5 "$(node_url 0)/readyz" "$(node_url 1)/readyz" "$(node_url 2)/readyz"; }

# Prints the number of the leader.
leader() {
  "$HOLDFAST" status --json --endpoint "$(node_url 0)" |
    field 'next(m["name"][1:] for m in j["members"] if m["role"] == "leader")'
}

start_cluster() {
  local n
  require_free $(seq "$PORT" $((PORT + 5)))
  for n in 0 1 2; do start_node $n; done
  within 60 "three nodes are ready" all_ready
  within 30 "history is enabled" "$HOLDFAST" cluster etcd --endpoint "$(node_url 0)"
}
