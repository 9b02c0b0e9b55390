#!/usr/bin/env bash
# Fills the store of a cluster of three real nodes on a disk of about 125 MB/s, and checks that the
# leader stays while the stores grow.
#
#   net/scripts/slow_disk.sh [--bin target/release/holdfast] [--dir D] [--mib 1024] [--rate 125]
#                            [--http-base 7680] [--peer-base 7780]
#
# --mib is how much is written, --rate the speed of each disk in MB/s. A small library, compiled here
# with `cc` and loaded into the nodes, makes them wait: whatever a process writes to a file costs its
# time when the file is synced. Real limits (a cgroup, a device mapper) need more rights than most
# machines give. The time of the real disk, which all three share, comes on top: where that is slow
# itself, give a --dir in memory (16 GiB).
# Exit status: 0 good, 1 something is wrong, 2 usage, 3 otherwise.
set -u -o pipefail

bin=target/release/holdfast dir= mib=1024 rate=125 http_base=7680 peer_base=7780
while [ $# -gt 0 ]; do
  case "$1" in
    --bin) bin=$2 ;; --dir) dir=$2 ;; --mib) mib=$2 ;; --rate) rate=$2 ;;
    --http-base) http_base=$2 ;; --peer-base) peer_base=$2 ;;
    *) echo "slow_disk: unknown option $1" >&2; exit 2 ;;
  esac
  shift 2
done
[ -x "$bin" ] || { echo "slow_disk: no executable at $bin; build it or pass --bin" >&2; exit 2; }
made=
[ -n "$dir" ] || { dir=$(mktemp -d); made=$dir; }
mkdir -p "$dir"
pids=()
finish() {
  local status=$?
  for process in "${pids[@]}"; do kill "$process" 2>/dev/null; done
  wait 2>/dev/null
  if [ -n "$made" ] && [ $status -eq 0 ]; then rm -rf "$made"; elif [ $status -ne 0 ]; then echo "slow_disk: logs are in $dir" >&2; fi
  exit $status
}
trap finish EXIT
trap 'exit 3' INT TERM
fail() { echo "slow_disk: $*" >&2; exit 1; }
say() { printf '%5d s  %s\n' $SECONDS "$*"; }

cat >"$dir/slow.c" <<'EOF'
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/types.h>
#include <time.h>
#include <unistd.h>
/* Bytes that each open file has yet to bring to its disk, and the disk, which does one thing at a time. */
static _Atomic long dirty[65536];
static atomic_flag disk = ATOMIC_FLAG_INIT;
static void wait_for(long bytes) {
  const char *rate = getenv("SLOW_DISK_MB");
  double seconds = bytes / (1e6 * (rate ? atof(rate) : 125));
  struct timespec nap = {(time_t)seconds, (long)((seconds - (time_t)seconds) * 1e9)}, turn = {0, 200000};
  while (atomic_flag_test_and_set(&disk)) nanosleep(&turn, 0);
  nanosleep(&nap, 0);
  atomic_flag_clear(&disk);
}
static ssize_t wrote(int fd, ssize_t n) {
  if (n > 0 && fd >= 0 && fd < 65536) dirty[fd] += n;
  return n;
}
#define NEXT(name) static __typeof__(&name) next; if (!next) next = (__typeof__(&name))dlsym(RTLD_NEXT, #name)
ssize_t pwrite64(int fd, const void *from, size_t n, off64_t at) { NEXT(pwrite64); return wrote(fd, next(fd, from, n, at)); }
ssize_t pwrite(int fd, const void *from, size_t n, off_t at) { NEXT(pwrite); return wrote(fd, next(fd, from, n, at)); }
static void settle(int fd) { if (fd >= 0 && fd < 65536) wait_for(atomic_exchange(&dirty[fd], 0)); }
int fdatasync(int fd) { NEXT(fdatasync); settle(fd); return next(fd); }
int fsync(int fd) { NEXT(fsync); settle(fd); return next(fd); }
int close(int fd) { NEXT(close); if (fd >= 0 && fd < 65536) dirty[fd] = 0; return next(fd); }
EOF
cc -O2 -shared -fPIC -o "$dir/slow.so" "$dir/slow.c" -ldl || { echo 'slow_disk: this needs a C compiler' >&2; exit 3; }

members= endpoints=()
for i in 0 1 2; do
  members+="n$((i + 1))=127.0.0.1:$((peer_base + i)),"
  endpoints+=(--endpoint "http://127.0.0.1:$((http_base + i))")
done
for i in 0 1 2; do
  LD_PRELOAD="$dir/slow.so" SLOW_DISK_MB=$rate "$bin" serve --name "n$((i + 1))" --data-dir "$dir/n$((i + 1))" \
    --http-addr "127.0.0.1:$((http_base + i))" --initial-members "${members%,}" --cluster-state new \
    >"$dir/n$((i + 1)).log" 2>&1 &
  pids+=($!)
done
status() { "$bin" status "${endpoints[@]}" 2>/dev/null | head -1; }
until "$bin" kv put first x "${endpoints[@]}" >/dev/null 2>&1; do
  [ $SECONDS -lt 60 ] || fail 'the cluster does not form'
  sleep 0.2
done
sleep 2
before=$(status)
say "$before, on disks of $rate MB/s"

python3 - "$http_base" "$mib" <<'EOF' || fail 'writes fail'
import http.client, os, sys, threading, time
base, mib = int(sys.argv[1]), int(sys.argv[2])
size, clients = 60000, 4
each = mib * 1048576 // size // clients
slowest, failed = [0.0] * clients, [0] * clients
def write(me):
    link = http.client.HTTPConnection("127.0.0.1", base + me % 3, timeout=60)
    for n in range(each):
        began = time.time()
        link.request("PUT", f"/v1/kv/c{me}-{n}?timeout_ms=30000", os.urandom(size))
        answer = link.getresponse()
        answer.read()
        failed[me] += answer.status != 200
        slowest[me] = max(slowest[me], time.time() - began)
threads = [threading.Thread(target=write, args=(me,)) for me in range(clients)]
[t.start() for t in threads]
[t.join() for t in threads]
print(f"         {each * clients} writes of {size} bytes, {sum(failed)} refused, the slowest took {max(slowest):.2f} s")
sys.exit(sum(failed) > 0)
EOF
after=$(status)
say "$after"
for n in 1 2 3; do say "n$n: the store has $(($(stat -c %s "$dir/n$n/store/meta.redb") >> 20)) MiB"; done
[ "${before%%,*}" = "${after%%,*}" ] || fail "the leader did not stay: $before, then $after"
lost=$(cat "$dir"/n?.log | grep -c 'gave up leadership')
[ "$lost" = 0 ] || fail "leadership was given up $lost times"
say 'the leader stayed while the stores grew'
