#!/usr/bin/env bash
# kube-apiserver on three nodes of $HOLDFAST, under writes and a watch, while the leader is killed with SIGKILL.
# The watch cache is off, so the watch is served by a node. Each node leads and is killed once, so that node is too.
source "$(dirname "$0")/common.sh"
source "$here/cluster.sh"
source "$here/apiserver.sh"

start_cluster
serve --etcd-compaction-interval 0 --watch-cache=false
k create namespace judge >/dev/null
: >"$work/acknowledged"
python3 "$here/kube_load.py" "https://127.0.0.1:$port$maps" "$work/certs/apiserver.crt" "$token" "$work/acknowledged" &
load=$!

acknowledged() { wc -l <"$work/acknowledged"; }
reaches() { (($(acknowledged) >= $1)); }
writes_continue() { within 60 "200 writes $1" reaches $(($(acknowledged) + 200)); }
make_leader() { [[ $(leader) == "$1" ]] || "$HOLDFAST" cluster transfer "n$1" --endpoint "$(node_url 0)"; }

for n in 0 1 2; do
  within 30 "leadership moves to n$n" make_leader $n
  writes_continue "with three nodes"
  same "n$n leads" $n "$(leader)"
  crash "${nodes[n]}"
  writes_continue "after n$n was killed"
  start_node $n
  within 60 "n$n is back" all_ready
done
k get --raw /metrics >"$work/metrics"
same "no watch cache received the events" 0 "$(grep -c '^apiserver_watch_cache_events.*configmaps' "$work/metrics")"
same "the store sent them" 1 "$(grep -c '^apiserver_storage_events_received_total.*configmaps' "$work/metrics")"
kill -TERM $load
wait $load
same "no event lacked its previous value" 0 "$(grep -c 'PrevKv=nil' "$work/apiserver.log")"
