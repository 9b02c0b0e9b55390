#!/usr/bin/env bash
# Upgrades a cluster of three from one build of holdfast to another, node by node, under
# `bench --acked`, and at the end demands every acknowledged write on every endpoint.
#
#   net/scripts/rolling_upgrade.sh --old path/to/released/holdfast [--new target/release/holdfast]
#                                  [--rounds 3] [--hold 3] [--clients 8] [--dir D]
#                                  [--http-base 7680] [--peer-base 7780]
#
# Each round upgrades all three and, unless it is the last, takes all three back. --hold is how long, in
# seconds, a mixed cluster runs between two steps. Each third node that is replaced stays down until the others
# have compacted what it lacks: it catches up by a snapshot, which the other build may have written.
# In the last round a client writes all the time, and none of its calls may fail. At the end a feature of the newer build
# (an Idempotency-Key) must be there by itself: it waits for the last member, and shuts the older build out.
# Exit status: 0 good, 1 something is lost, 2 usage, 3 otherwise.
set -u -o pipefail

old= new=target/release/holdfast rounds=3 hold=3 clients=8 dir= http_base=7680 peer_base=7780
while [ $# -gt 0 ]; do
  case "$1" in
    --old) old=$2 ;; --new) new=$2 ;; --rounds) rounds=$2 ;; --hold) hold=$2 ;;
    --clients) clients=$2 ;; --dir) dir=$2 ;; --http-base) http_base=$2 ;; --peer-base) peer_base=$2 ;;
    *) echo "rolling_upgrade: unknown option $1" >&2; exit 2 ;;
  esac
  shift 2
done
[ -x "$old" ] || { echo 'rolling_upgrade: give the executable of the older build with --old' >&2; exit 2; }
[ -x "$new" ] || { echo "rolling_upgrade: no executable at $new; build it or pass --new" >&2; exit 2; }
made=
[ -n "$dir" ] || { dir=$(mktemp -d); made=$dir; }
mkdir -p "$dir"
declare -A pid build
urls=() endpoints=() members= bench= steady= replaced=0 installs=0
for i in 0 1 2; do
  urls+=("http://127.0.0.1:$((http_base + i))")
  endpoints+=(--endpoint "${urls[$i]}")
  members+="{ name = \"n$((i + 1))\", peer = \"127.0.0.1:$((peer_base + i))\" }, "
done

finish() {
  local status=$?
  for process in $bench $steady "${pid[@]}"; do kill "$process" 2>/dev/null; done
  wait 2>/dev/null
  if [ -n "$made" ] && [ $status -eq 0 ]; then rm -rf "$made"; else echo "rolling_upgrade: data and logs are in $dir" >&2; fi
  exit $status
}
trap finish EXIT
trap 'exit 3' INT TERM
fail() { echo "rolling_upgrade: $*" >&2; exit 1; }
say() { printf '%5d s  %s\n' $SECONDS "$*"; }
url_of() { echo "${urls[$((${1#n} - 1))]}"; }
metric() { curl -s "$(url_of "$1")/metrics" | sed -n "s/^$2 //p"; }
until_true() { # until_true SECONDS WHAT COMMAND...
  local until=$((SECONDS + $1)) what=$2
  shift 2
  until "$@"; do
    [ $SECONDS -lt $until ] || fail "not within the time: $what"
    sleep 0.05
  done
}
ready() { [ "$(curl -s "$(url_of "$1")/readyz")" = ready ]; }
leader() {
  local n
  for n in n1 n2 n3; do
    if [ "$(metric $n holdfast_is_leader)" = 1 ]; then echo $n; return; fi
  done
}
launch() { # launch NAME OLD|NEW...
  local name=$1 program=$old
  [ "$2" = old ] || program=$new
  build[$name]=$2
  "$program" serve --config "$dir/$name.toml" "${@:3}" >>"$dir/$name.log" 2>&1 &
  pid[$name]=$!
}
write_steadily() { # one value after the other until the file `end` is there
  local count=0
  put() { "$new" kv put steady "$count" "${endpoints[@]}" >/dev/null 2>"$dir/steady.err"; }
  until [ -e "$dir/end" ]; do
    # A node of the older build may leave in doubt what it has in its hands when it stops: the same is written again.
    put || { grep -q 'the replica is stopping' "$dir/steady.err" && put; } || cat "$dir/steady.err" >>"$dir/failed"
    count=$((count + 1))
  done
  echo "$count" >"$dir/calls"
}
has_new_features() { # has_new_features NAME
  [ "$(curl -s -o /dev/null -w '%{http_code}' -X PUT -H 'Idempotency-Key: "a"' -d v "$(url_of "$1")/v1/kv/once")" = 200 ]
}
compacted_beyond() { # compacted_beyond INDEX: what the leader still has begins behind it
  local now
  now=$(leader)
  [ -n "$now" ] && [ "$(metric "$now" holdfast_first_log_index)" -gt "$1" ]
}
replace() { # replace NAME OLD|NEW
  local last led=''
  [ "$(leader)" != "$1" ] || led=', which led,'
  last=$(metric "$1" holdfast_last_log_index)
  kill "${pid[$1]}"
  wait "${pid[$1]}" || fail "$1 did not end well: $(tail -1 "$dir/$1.log")"
  replaced=$((replaced + 1))
  [ $((replaced % 3)) -ne 0 ] || until_true 60 'the others compact their logs' compacted_beyond "$((last + 500))"
  launch "$1" "$2"
  until_true 60 "$1 is ready" ready "$1"
  local installed
  installed=$(metric "$1" 'holdfast_events_total{kind="snapshot_installed"}')
  installs=$((installs + ${installed:-0}))
  say "$1$led is ${build[$1]} now${installed:+, and took a snapshot}; n1 n2 n3: ${build[n1]} ${build[n2]} ${build[n3]}; $(leader) leads"
  sleep "$hold"
}

for i in 1 2 3; do
  cat >"$dir/n$i.toml" <<EOT
name = "n$i"
data_dir = "$dir/n$i"
http_addr = "127.0.0.1:$((http_base + i - 1))"
segment_bytes = 65536
snapshot_entries = 500
initial_members = [ $members ]
EOT
  launch "n$i" old --cluster-state new
done
for n in n1 n2 n3; do until_true 60 "$n is ready" ready $n; done
say "three nodes of the older build; $(leader) leads"
"$new" bench "${endpoints[@]}" --clients "$clients" --seconds 86000 --timeout 5 \
  --acked "$dir/acked" --json >"$dir/bench.json" 2>"$dir/bench.err" &
bench=$!

for round in $(seq "$rounds"); do
  if [ "$round" -eq "$rounds" ]; then write_steadily & steady=$!; fi
  for n in n1 n2 n3; do replace $n new; done
  [ "$round" -lt "$rounds" ] || break
  for n in n3 n1 n2; do replace $n old; done
done

for n in n1 n2 n3; do until_true 60 "$n has the new features" has_new_features $n; done
say 'the new features are there'
touch "$dir/end"; wait $steady; steady=
[ ! -e "$dir/failed" ] || fail "calls have failed: $(head -3 "$dir/failed")"

kill -TERM $bench; wait $bench; bench=
[ -s "$dir/bench.json" ] || fail "bench left no report: $(cat "$dir/bench.err")"
lost=$("$new" bench "${endpoints[@]}" --check "$dir/acked" --json) || fail "acknowledged writes are missing: $lost"
field() { sed -n "s/.*\"$1\":\([0-9.]*\).*/\1/p" <<<"$2"; }
"$new" status "${endpoints[@]}"
[ "$installs" -gt 0 ] || fail 'no snapshot was installed'
printf '%s nodes replaced, %s snapshots installed\n' "$replaced" "$installs"
printf '%s calls of a client in the last round, none failed\n' "$(cat "$dir/calls")"
printf 'writes acknowledged %s, lost %s, longest gap %s ms\n' "$(field acknowledged "$lost")" \
  "$(field lost "$lost")" "$(field longest_gap_ms "$(cat "$dir/bench.json")")"
