holdfast-tape 1
# A placement pass that was planned before a drain commits after the drain has reported that it is done.
profile default
setup: snapshot-entries=100 seed=17381914731879682405 seconds=9 network-micros=1000 disk-micros=8000
  lag-micros=150000 brokers history write-timeout-ms=5000 ready-micros=1000000 cache-kib=256
op c20 0: after-commits
op c11 1: kind=leave node=14 caller=44 target=35 variant=104
op c32 1: kind=put node=13 caller=34 target=51 variant=158
op c20 18: kind=set_role node=6 caller=38 target=9 variant=754
op c20 19: kind=has_lost_leader node=45 caller=7 target=21 variant=483
op c20 28: kind=append node=18 caller=48 target=32 variant=670
op c20 29: kind=remove_user node=27 caller=56 target=20 variant=73
op c32 2: kind=delete node=28 caller=7 target=56 variant=750
op c32 4: kind=delete_prefix node=23 caller=33 target=48 variant=129
op c20 108: kind=brokers node=38 caller=40 target=51 variant=363
op c20 109: kind=lease_key_bytes node=25 caller=56 target=6 variant=817
op c20 113: kind=broker_heartbeat node=23 caller=45 target variant=312
op c32 6: kind=put node=56 caller=18 target=38 variant=706
op c21 24: kind=broker_heartbeat node=34 caller=32 target=19 variant=469
op c21 48: kind=alter_topic node=14 caller=14 target=39 variant=81
