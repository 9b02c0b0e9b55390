#!/usr/bin/env bash
# etcdctl as a user runs it. `lock` and `elect` are the mutex and the election of the Go client.
source "$(dirname "$0")/common.sh"
endpoints=${1:?usage: $0 URL[,URL...] of a disposable cluster}
ctl=(etcdctl --endpoints "$endpoints")
e() { "${ctl[@]}" "$@"; }
p=/etcdctl-$$-$RANDOM

within 20 "endpoint health" e endpoint health
within 1 "endpoint status" e endpoint status
within 1 "member list" e member list
first=$(e put $p/a one -w json | field 'j["header"]["revision"]')
e put $p/a two >/dev/null
e put $p/b three >/dev/null
same "get" two "$(e get $p/a --print-value-only)"
same "get at a revision" one "$(e get $p/a --rev "$first" --print-value-only)"
same "count with a limit" "(2, True)" "$(e get $p/ --prefix --limit 1 -w json | field 'j["count"], j["more"]')"
same "txn" SUCCESS "$(printf 'version("%s") = "2"\n\nput %s four\n\n\n' $p/a $p/c | e txn | sed -n 1p)"
same "del" 3 "$(e del $p/ --prefix)"

"${ctl[@]}" watch $p/ --prefix --rev "$first" >"$work/watch" &
delivered() { [[ $(grep -c '^PUT' "$work/watch") == 4 && $(grep -c '^DELETE' "$work/watch") == 3 ]]; }
within 10 "watch from a revision" delivered

lease=$(e lease grant 3 | cut -d' ' -f2)
e put $p/leased x --lease "$lease" >/dev/null
"${ctl[@]}" lease keep-alive "$lease" >/dev/null & keeper=$!
sleep 5
same "a lease that is kept alive" x "$(e get $p/leased --print-value-only)"
kill $keeper
gone() { local found; found=$(e get $p/leased) && [[ -z $found ]]; }
within 10 "a lease that is not kept alive expires" gone

echo 0 >"$work/counter"
holders=()
for _ in 1 2 3 4 5 6; do
  timeout 60 "${ctl[@]}" lock $p/lock -- sh -c 'n=$(cat "$0"); sleep 0.1; echo $((n + 1)) >"$0"' "$work/counter" &
  holders+=($!)
done
wait "${holders[@]}"
same "six holders of a lock, one at a time" 6 "$(cat "$work/counter")"

"${ctl[@]}" elect $p/vote one >"$work/one" & one=$!
within 10 "the first candidate leads" grep -q '^one' "$work/one"
"${ctl[@]}" elect $p/vote two >"$work/two" &
sleep 1
same "the second one waits" "" "$(cat "$work/two")"
kill $one
within 10 "and leads when the first resigns" grep -q '^two' "$work/two"

e compact "$(e put $p/z z -w json | field 'j["header"]["revision"]')" >/dev/null
same "a compacted revision" 1 "$(e get $p/a --rev "$first" 2>&1 | grep -c '^Error.*has been compacted')"
