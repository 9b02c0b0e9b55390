#!/usr/bin/env bash
# Restarts three nodes with a large state one after the other, under load, and waits for nothing but /readyz
# between two. Prints the longest gap in the writes, beside that of as many hand-overs of leadership in as much time.
#
#   net/scripts/rolling_restart.sh [--bin target/release/holdfast] [--dir D] [--mib 1024] [--rounds 2]
#                                  [--http-base 7680] [--peer-base 7780]
#
# --mib is the size of the state; the directory needs about 16 times as much. Do not take one on tmpfs: after a start
# a store makes sure of its blocks, which there takes time for each page, and holds up writes.
# Exit status: 0 good, 1 a write failed, was lost or was carried out twice, 2 usage, 3 otherwise.
set -u -o pipefail

bin=target/release/holdfast dir= mib=1024 rounds=2 http_base=7680 peer_base=7780
end() { echo "rolling_restart: ${*:2}" >&2; exit "$1"; }
while [ $# -gt 0 ]; do
  [ $# -gt 1 ] || end 2 "$1 is no option with a value; the head of this file lists them"
  case "$1" in
    --bin) bin=$2 ;; --dir) dir=$2 ;; --mib) mib=$2 ;; --rounds) rounds=$2 ;;
    --http-base) http_base=$2 ;; --peer-base) peer_base=$2 ;;
    *) end 2 "unknown option $1" ;;
  esac
  shift 2
done
for number in "$mib" "$rounds" "$http_base" "$peer_base"; do
  [[ $number =~ ^[1-9][0-9]*$ ]] || end 2 "$number is no whole number above zero"
done
[ -x "$bin" ] || end 2 "no executable at $bin; build it or pass --bin"
dir=$(mktemp -d -p "${dir:-${TMPDIR:-/tmp}}") || exit 3
pids=() endpoints=() members= bench=
for i in 0 1 2; do
  members+="n$i=127.0.0.1:$((peer_base + i)),"
  endpoints+=(--endpoint "http://127.0.0.1:$((http_base + i))")
done
finish() {
  local status=$?
  kill $bench "${pids[@]}" 2>/dev/null
  wait
  if [ $status -eq 0 ]; then rm -rf "$dir"; else echo "rolling_restart: data and logs are in $dir" >&2; fi
}
trap finish EXIT
trap 'exit 3' INT TERM
say() { printf '%5d s  %s\n' $SECONDS "$*"; }
field() { sed -n "s/.*\"$1\":\([0-9]*\).*/\1/p" "$dir/report"; }

launch() { # launch NODE FLAG...
  "$bin" serve --name "n$1" --data-dir "$dir/n$1" --http-addr "127.0.0.1:$((http_base + $1))" \
    --initial-members "${members%,}" "${@:2}" >>"$dir/n$1.log" 2>&1 &
  pids[$1]=$!
}
await_ready() {
  local until=$((SECONDS + 120))
  until curl -sf -m 5 -o /dev/null "http://127.0.0.1:$((http_base + $1))/readyz"; do
    kill -0 "${pids[$1]}" 2>/dev/null || end 3 "n$1 has ended: $(tail -1 "$dir/n$1.log")"
    [ $SECONDS -lt $until ] || end 1 "n$1 does not get ready"
    sleep 0.05
  done
}
restart() {
  kill "${pids[$1]}"
  wait "${pids[$1]}" || end 1 "n$1 did not end well: $(tail -1 "$dir/n$1.log")"
  launch "$1"
  await_ready "$1"
}
hand_over() {
  "$bin" cluster transfer "n$1" "${endpoints[@]}" >/dev/null || end 1 "n$1 does not take leadership"
  sleep "$((step_ms / 1000)).$(printf %03d $((step_ms % 1000)))"
}
under_load() { # under_load WHAT STEP: the step for each node in turn; leaves the time of one in step_ms
  "$bin" bench "${endpoints[@]}" --protocol binary --sessions --op swap --clients 8 --seconds 3600 \
    --acked "$dir/$2.acked" --json >"$dir/report" 2>"$dir/bench.log" &
  bench=$!
  sleep 1
  local began step
  began=$(date +%s%3N)
  for ((step = 0; step < 3 * rounds; step++)); do "$2" $((step % 3)); done
  step_ms=$((($(date +%s%3N) - began) / step))
  sleep 1
  kill $bench
  wait $bench || end 1 "the load failed: $(tail -1 "$dir/bench.log")"
  bench=
  say "$step $1, $step_ms ms each: $(field ops) writes, $(field errors) failed, longest gap $(field longest_gap_ms) ms"
  [ "$(field errors)" = 0 ] || end 1 'writes have failed'
  "$bin" bench "${endpoints[@]}" --check "$dir/$2.acked" || end 1 'acknowledged writes are missing'
}

for i in 0 1 2; do launch $i --cluster-state new; done
for i in 0 1 2; do await_ready $i; done
head -c 60000 /dev/urandom >"$dir/value"
values=$((mib * 1048576 / 60000))
for ((from = 0; from < values; from += 2000)); do
  to=$((from + 2000 < values ? from + 2000 : values))
  curl -f --no-progress-meter --fail-early --retry 5 --parallel --parallel-max 4 -X PUT --data-binary "@$dir/value" \
    "http://127.0.0.1:$http_base/v1/kv/ballast[$((from + 1))-$to]" >/dev/null || end 3 'the state cannot be written'
  say "$to of $values values of 60000 bytes are written"
done
for i in 0 1 2; do await_ready $i; done
under_load restarts restart
under_load hand-overs hand_over
