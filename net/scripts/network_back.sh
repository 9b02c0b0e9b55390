#!/usr/bin/env bash
# How long does a cluster need for a leader after its network was away? Three nodes in network
# namespaces of their own, joined by a bridge, all inside a sandbox that the script makes for itself:
# nothing leaves it, and it ends with the script.
#
#   net/scripts/network_back.sh [--seconds 60] [--rounds 1] [--bin target/release/holdfast]
#                               [--silent] [--within MS]
#
# Each round takes the links of all nodes down for so many seconds. With --silent the links stay up
# and packets vanish, as behind a switch that lost its power. Prints the time of each round and the
# median. Exit status: 0 if no round took longer than --within (5000 ms), 1 if one did, 2 usage,
# 3 otherwise. Making namespaces needs root.
set -u -o pipefail

seconds=60 rounds=1 bin=target/release/holdfast silent= within=5000
all=("$@")
while [ $# -gt 0 ]; do
  case "$1" in
    --seconds) seconds=$2 ;; --rounds) rounds=$2 ;; --bin) bin=$2 ;; --within) within=$2 ;;
    --silent) silent=1; shift; continue ;;
    *) echo "network_back: unknown option $1" >&2; exit 2 ;;
  esac
  shift 2
done
[ -x "$bin" ] || { echo "network_back: no executable at $bin; build it or pass --bin" >&2; exit 2; }

if [ -z "${NETWORK_BACK_SANDBOX:-}" ]; then
  NETWORK_BACK_SANDBOX=1 exec unshare --net --mount --pid --fork --kill-child --mount-proc \
    bash "$0" "${all[@]}"
fi

dir=$(mktemp -d)
declare -a pid
finish() {
  local status=$?
  for process in "${pid[@]:-}"; do [ -z "$process" ] || kill "$process" 2>/dev/null; done
  wait 2>/dev/null
  if [ $status -eq 0 ]; then rm -rf "$dir"; else echo "network_back: logs are in $dir" >&2; fi
  exit $status
}
trap finish EXIT
trap 'exit 3' INT TERM
fail() { echo "network_back: $*" >&2; exit 3; }

# The names of the namespaces live here, in the sandbox's own view of the file system.
mkdir -p /run/netns && mount -t tmpfs none /run/netns || fail "cannot mount in the sandbox"
ip link add hf0 type bridge && ip link set hf0 up || fail "cannot make a bridge"
for i in 1 2 3; do
  ip netns add "hf$i" && ip link add "hfp$i" type veth peer name eth0 netns "hf$i" || fail "no veth"
  ip link set "hfp$i" master hf0 up
  ip -n "hf$i" link set lo up
  ip -n "hf$i" addr add "10.77.0.$i/24" dev eth0
  ip -n "hf$i" link set eth0 up
done
members=n1=10.77.0.1:7700,n2=10.77.0.2:7700,n3=10.77.0.3:7700
for i in 1 2 3; do
  ip netns exec "hf$i" "$bin" serve --name "n$i" --data-dir "$dir/n$i" --http-addr "10.77.0.$i:7600" \
    --initial-members "$members" --cluster-state new --insecure-peers >"$dir/n$i.log" 2>&1 &
  pid[i]=$!
done

now() { date +%s%3N; }
leads() { # leads: true if one of them leads a quorum
  local i
  for i in 1 2 3; do
    ip netns exec "hf$i" curl -s --noproxy '*' -m 1 "http://10.77.0.$i:7600/metrics" |
      awk '/^holdfast_is_leader 1$/ { l = 1 } /^holdfast_ready 1$/ { r = 1 } END { exit !(l && r) }' &&
      return 0
  done
  return 1
}
await_leader() { # await_leader SECONDS
  local until=$(($(now) + $1 * 1000))
  until leads; do [ "$(now)" -lt "$until" ] || return 1; sleep 0.02; done
}
network() { # network up|down
  local i
  for i in 1 2 3; do
    if [ -z "$silent" ]; then ip -n "hf$i" link set eth0 "$1"
    elif [ "$1" = up ]; then ip link set "hfp$i" master hf0
    else ip link set "hfp$i" nomaster; fi
  done
}

await_leader 30 || fail "no cluster: $(tail -qn 1 "$dir"/n?.log)"
times=() worst=0
for round in $(seq "$rounds"); do
  sleep 1
  network down
  sleep "$seconds"
  ! leads || fail "a node leads without a network"
  network up
  from=$(now)
  await_leader 180 || fail "round $round: no leader three minutes after the network came back"
  took=$(($(now) - from))
  times+=("$took")
  [ "$took" -le "$worst" ] || worst=$took
  echo "round $round: $seconds s without a network, a leader $took ms after it was back"
done
median=$(printf '%s\n' "${times[@]}" | sort -n | awk '{ t[NR] = $1 } END { print t[int((NR + 1) / 2)] }')
echo "network_back: median $median ms, longest $worst ms in $rounds rounds"
[ "$worst" -le "$within" ] || exit 1
