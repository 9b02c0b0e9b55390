#!/usr/bin/env bash
# Installs Holdfast in the two ways in which others get it, each time into a directory of its own,
# and runs the main job there, outside the checkout: three nodes to `ready`, a topic created through
# one of them and read from another.
#
#   net/scripts/installs.sh [--debug] [--dir D] [--http-base 7680] [--peer-base 7780]
#
# First `cargo install --git` from a clone of the last commit; then the crates are packed with
# `cargo package`, unpacked elsewhere and installed from there. --debug makes the builds quick
# instead of the binaries. Exit status: 0 good, 1 something is wrong, 2 usage.
set -euo pipefail

debug=() dir='' http_base=7680 peer_base=7780
while [ $# -gt 0 ]; do
  case "$1" in
    --debug) debug=(--debug); shift; continue ;;
    --dir | --http-base | --peer-base) [ $# -gt 1 ] || { echo "installs: $1 wants a value" >&2; exit 2; } ;;
    *) echo "installs: unknown option $1" >&2; exit 2 ;;
  esac
  case "$1" in --dir) dir=$2 ;; --http-base) http_base=$2 ;; --peer-base) peer_base=$2 ;; esac
  shift 2
done

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
made=''
[ -n "$dir" ] || { dir=$(mktemp -d); made=$dir; }
mkdir -p "$dir"
dir=$(cd "$dir" && pwd)
export CARGO_TARGET_DIR=$dir/target
dev=''

finish() {
  local status=$?
  if [ -n "$dev" ]; then kill "$dev" 2>/dev/null && wait "$dev" || true; fi
  cd /
  if [ -n "$made" ] && [ $status -eq 0 ]; then rm -rf "$made"; else echo "installs: what was made is in $dir" >&2; fi
  exit $status
}
trap finish EXIT
trap 'exit 1' INT TERM
say() { printf '%5d s  %s\n' $SECONDS "$*"; }
fail() { echo "installs: $*" >&2; exit 1; }

main_job() { # main_job NAME: with the binary that was installed under NAME
  local bin=$dir/$1/bin/holdfast run=$dir/$1/run until=$((SECONDS + 60)) told
  say "$1: installed $("$bin" --version), $(stat -c %s "$bin") bytes"
  mkdir -p "$run"
  cd "$run"
  : >dev.log
  "$bin" dev --http-base "$http_base" --peer-base "$peer_base" >>dev.log 2>&1 &
  dev=$!
  until grep -qx ready dev.log; do
    kill -0 "$dev" 2>/dev/null || fail "$1: dev has ended: $(tail -n 3 dev.log)"
    [ $SECONDS -lt $until ] || fail "$1: not ready within 60 s: $(tail -n 3 dev.log)"
    sleep 0.1
  done
  "$bin" topic create orders --partitions 3 --endpoint "http://127.0.0.1:$http_base" >/dev/null
  told=$("$bin" topic describe orders --endpoint "http://127.0.0.1:$((http_base + 1))")
  [[ $told == *orders* ]] || fail "$1: the second node answers: $told"
  say "$1: three nodes are ready, and the second one reads what the first one was told"
  kill "$dev"
  wait "$dev" || true
  dev=''
}

# No registry holds our crates, so a configuration says where they are. A package has no profile of
# its own either: that of the workspace goes along.
crates() { # each crate of ours: name, folder, version
  sed -n 's/^\(holdfast-[a-z-]*\) = { path = "\([^"]*\)", version = "\([^"]*\)".*/\1 \2 \3/p' "$top/Cargo.toml"
}

git clone --quiet --no-local "$top" "$dir/clone"
cargo install --quiet --locked "${debug[@]}" --root "$dir/git" --git "file://$dir/clone" holdfast-net
main_job git

{
  echo '[patch.crates-io]'
  crates | while read -r name _ version; do echo "$name.path = '$dir/unpacked/$name-$version'"; done
  sed -n '/^\[profile/,$p' "$top/Cargo.toml"
} >"$dir/packages.toml"
cd "$dir/clone"
cargo package --quiet --no-verify --workspace --exclude=holdfast-{broker,chaos,fuzz,grpc,sim-node,sim-web}
mkdir -p "$dir/unpacked"
for packed in "$CARGO_TARGET_DIR"/package/*.crate; do tar -xzf "$packed" -C "$dir/unpacked"; done
cd "$dir"
cargo install --quiet --locked "${debug[@]}" --root "$dir/packages" --config "$dir/packages.toml" \
  --path "$dir"/unpacked/holdfast-net-*
main_job packages
