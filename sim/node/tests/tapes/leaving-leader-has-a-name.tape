holdfast-tape 1
# A leader that removes itself has left the configuration when its leadership is reported. The status must still name it.
profile default
setup: turn=179565 third=on-history on-streams on-history on-access stretch=3 keys topics
  kept-entries=5 seed=71 seconds=5 prepared network-micros=15000 peer-token lag-node
  lag=apply lag-micros=80000 heartbeat-ms=110 ready-entries=30 ready-micros=1000000 corruption
  cache-kib=512
setup c100 0: embedded
op c103 4: kind=host-remove node=52 caller=33 target=2 variant=555
op c102 48: kind=host-stop node=1 variant=685
