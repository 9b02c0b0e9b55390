#!/usr/bin/env bash
# Creates ConfigMaps through kube-apiserver, restarts it, and prints the figures as JSON. It listens at $PORT+8.
#
#   kube.sh ENDPOINTS OBJECTS BYTES
source "$(dirname "$0")/../../net/scripts/etcd/common.sh"
endpoints=${1:?} objects=${2:?} bytes=${3:?}
source "$here/apiserver.sh"
# The harness may kill this script, whose traps then do not run.
kube-apiserver() { exec setpriv --pdeathsig KILL kube-apiserver "$@"; }
measure() { python3 "$(dirname "$0")/kube.py" "$port" "$work/certs/apiserver.crt" "$token" "$server" "$objects" "$@"; }

# With this gate, the API server is ready only once its watch caches have listed every object.
flags=(--feature-gates WatchCacheInitializationPostStartHook=true --etcd-compaction-interval 0)
serve "${flags[@]}" >&2
k create namespace judge >&2
measure create "$bytes" >"$work/created"
crash $server
launch "${flags[@]}"
measure restart <"$work/created"
