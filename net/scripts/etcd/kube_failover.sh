#!/usr/bin/env bash
# kube-apiserver on three nodes of $HOLDFAST, under writes and a watch. No request may fail during a rolling restart
# and the replacement of a wiped member. Then each node leads and is killed with SIGKILL once,
# so the node that serves the watch is killed too.
#
#   kube_failover.sh [OBJECTS]
#
# Without an argument the watch cache is off, so a node serves the watch. With one, the store has that many ConfigMaps
# of 7 kB before the API server starts. It lists them without its cache, and then runs the test with it.
source "$(dirname "$0")/common.sh"
source "$here/cluster.sh"
source "$here/apiserver.sh"

objects=${1:-0}

# fill: stores the objects through the JSON gateway, in the form in which the API server would.
fill() {
  python3 - "$(node_url 0)/v3/kv/txn" "$prefix" "$objects" <<'PYTHON'
import base64, json, os, sys, urllib.request
url, prefix, count = sys.argv[1], sys.argv[2], int(sys.argv[3])
encode = lambda text: base64.b64encode(text.encode()).decode()
def put(n):
    metadata = {"name": f"o{n}", "namespace": "large"}
    item = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"v": os.urandom(3500).hex()}}
    return {"request_put": {"key": encode(f"{prefix}/configmaps/large/o{n}"), "value": encode(json.dumps(item))}}
for first in range(0, count, 100):
    body = {"success": [put(n) for n in range(first, min(first + 100, count))]}
    urllib.request.urlopen(url, json.dumps(body).encode(), timeout=60).read()
PYTHON
}

lists_all() {
  same "a list in pages $1" "$objects" "$("${kubectl[@]}" -n large get configmaps -o name | sort -u | wc -l)"
  same "a list without a limit $1" "$objects" "$("${kubectl[@]}" get --raw /api/v1/namespaces/large/configmaps |
    field 'len({i["metadata"]["name"] for i in j["items"] if len(i["data"]["v"]) == 7000})')"
}

start_cluster
fill
serve --etcd-compaction-interval 0 --watch-cache=false
if ((objects)); then
  lists_all "from the store"
  crash $server
  serve --etcd-compaction-interval 0
  lists_all "with the watch cache"
fi
k create namespace judge >/dev/null
: >"$work/acknowledged"
python3 "$here/kube_load.py" "https://127.0.0.1:$port$maps" "$work/certs/apiserver.crt" "$token" "$work/acknowledged" &
load=$!

acknowledged() { wc -l <"$work/acknowledged"; }
reaches() { (($(acknowledged) >= $1)); }
writes_continue() { within 60 "200 writes $1" reaches $(($(acknowledged) + 200)); }
make_leader() { [[ $(leader) == "$1" ]] || "$HOLDFAST" cluster transfer "n$1" --endpoint "$(node_url 0)"; }

stop_node() { kill -TERM "${nodes[$1]}" && wait "${nodes[$1]}"; }

# The first two stop as the leader, and the third as a follower.
for n in 0 1 2; do
  within 30 "leadership moves" make_leader $((n % 2))
  writes_continue "before n$n restarts"
  stop_node $n
  start_node $n
  within 60 "n$n is back" all_ready
done
stop_node 2
rm -r "$work/n2"
start_node 2
for _ in 1 2 3; do writes_continue "while n2 is empty"; done
"$HOLDFAST" cluster replace n2 --timeout 120 --endpoint "$endpoints"
within 60 "n2 is replaced" all_ready
writes_continue "after the replacement"
same "failed requests beside $(acknowledged) writes" 0 "$(tr -cd '!' <"$work/acknowledged" | wc -c)"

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
same "watch caches that received the events" $((objects > 0)) "$(grep -c '^apiserver_watch_cache_events_received_total.*configmaps' "$work/metrics")"
same "the store sent them" 1 "$(grep -c '^apiserver_storage_events_received_total.*configmaps' "$work/metrics")"
kill -TERM $load
wait $load
if ((objects)); then lists_all "after the failovers"; fi
same "no event lacked its previous value" 0 "$(grep -c 'PrevKv=nil' "$work/apiserver.log")"
