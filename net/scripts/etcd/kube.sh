#!/usr/bin/env bash
# kube-apiserver, driven by kubectl. It starts three times on the same data: with its watch cache; without it, so that
# pages and old watches reach the store; and with compaction. Consistent lists must be served from the cache.
# PROGRESS=no omits that check, for etcd before 3.4.31.
source "$(dirname "$0")/common.sh"
endpoints=${1:?usage: $0 URL[,URL...] of a disposable cluster}
source "$here/apiserver.sh"
prints() { local text=$1 output; shift; output=$("$@" 2>&1) || true; echo "$output"; [[ $output == *"$text"* ]]; }

serve --etcd-compaction-interval 0
k create namespace judge >/dev/null
"${kubectl[@]}" get --raw "$maps?watch=1" >"$work/watch" 2>/dev/null &
for name in a b c d e; do k -n judge create configmap $name --from-literal v=1 >/dev/null; done
within 1 "a second create is refused" prints "already exists" k -n judge create configmap a
k -n judge get configmap a -o json >"$work/stale.json"
k -n judge patch configmap a -p '{"data": {"v": "2"}}' >/dev/null
within 1 "a stale update is refused" prints "has been modified" k replace -f "$work/stale.json"
k -n judge delete configmap e >/dev/null
same "list" "a b c d" "$(k -n judge get configmaps -o 'jsonpath={.items[*].metadata.name}')"
delivered() { [[ $(grep -o '^{"type":"[A-Z]*' "$work/watch" | cut -c10 | tr -d '\n') == AAAAAMD ]]; }
within 10 "watch" delivered
# If the store's version supports progress on request, this list waits for it.
k -n judge create secret generic elsewhere >/dev/null
same "a consistent list after a change elsewhere" 4 "$(k get --raw $maps | field 'len(j["items"])')"
k get --raw /metrics | grep '^apiserver_watch_cache_consistent_read_total' >"$work/reads" || true
same "no list fell back from the cache" 0 "$(grep -c 'configmaps.*success="false"\|fallback="true".*configmaps' "$work/reads")"
[[ ${PROGRESS:-yes} == no ]] || same "the cache served it" 1 "$(grep -c 'configmaps.*success="true"' "$work/reads")"

long=$(printf 'n%.0s' {1..253})
k create namespace large >/dev/null
k -n large create configmap "$long" >/dev/null
head -c 1040000 /dev/zero | tr '\0' x >"$work/large"
k -n large create configmap large --from-file "v=$work/large" >/dev/null
same "the longest name, and a value of a megabyte" "[(5, 1040000), (253, 0)]" "$(k -n large get configmaps -o json |
  field '[(len(i["metadata"]["name"]), len(i.get("data", {}).get("v", ""))) for i in j["items"]]')"

echo '{"apiVersion": "v1", "kind": "Event", "metadata": {"name": "brief"}, "involvedObject": {"namespace": "judge"}}' |
  k -n judge create -f - >/dev/null
within 20 "an event expires with its lease" prints NotFound k -n judge get event brief
crash $server

serve --etcd-compaction-interval 0 --watch-cache=false
k get --raw "$maps?limit=2" >"$work/page"
revision=$(field 'j["metadata"]["resourceVersion"]' <"$work/page")
next="$maps?limit=9&continue=$(field 'j["metadata"]["continue"]' <"$work/page")"
same "the count of remaining items" 2 "$(field 'j["metadata"]["remainingItemCount"]' <"$work/page")"
k -n judge delete configmap c >/dev/null
k -n judge patch configmap d -p '{"data": {"v": "3"}}' >/dev/null
k -n judge create configmap f >/dev/null
same "the next page has the same revision" "[('c', '1'), ('d', '1')]" \
  "$(k get --raw "$next" | field '[(i["metadata"]["name"], i["data"]["v"]) for i in j["items"]]')"
old_watch="$maps?watch=1&timeoutSeconds=2&resourceVersion=$revision"
same "a watch from that revision" DMA "$(k get --raw "$old_watch" | cut -c10 | tr -d '\n')"
crash $server

serve --etcd-compaction-interval 2s --watch-cache=false
within 60 "the page expires by compaction" prints "too old" k get --raw "$next"
within 10 "and so does the watch" prints '"code":410' k get --raw "$old_watch"
crash $server
same "no event lacked its previous value" 0 "$(grep -c 'PrevKv=nil' "$work/apiserver.log")"
