holdfast-tape 1
# A conditional put with a TTL is rejected when it is applied. Its retry must get the same error.
profile default
setup: turn=179643 on-keys on-streams on-status nodes topics history snapshot-entries=12
  kept-entries=5 seed=2 seconds=9 prepared network-micros=5000 peer-token
  upgrade-second=3 lag-micros=80000 heartbeat-ms=110 election-percent=160 scrub-mib=64
  ready-micros=1000000 cache-kib=512
op c32 389: kind=put node=32 caller=49 target=23 variant=275 timed
