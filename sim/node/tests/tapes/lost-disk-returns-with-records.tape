holdfast-tape 1
# A disk that was declared lost returned with records. No alarm said so, and the rebalance waited forever.
profile default
setup: turn=14000550 third=on-streams on-streams on-access plan=lost-volume seconds=3 history
  snapshot-entries=30 kept-entries on-demand log-kib=8 seed=16123975919192674435 prepared peer-token
  lag-micros=150000 waits wait-fault=stop heartbeat-ms=110 ready-micros=1000000 cache-kib=256
  append-bytes=1024 window-bytes=65536 cache-bytes=65536 chunk-bytes=256
aim 93: kind=conflict node=8 caller=18 target=32 variant=714
aim 243: kind=fault node=45 caller target=9 variant=36 timed
