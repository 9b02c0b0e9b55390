holdfast-tape 1
# A member that replaces another has no known build yet. A command during an upgrade must not take it for release 0.1.4.
profile default
setup: turn=112311 third=on-history on-status on-history plan=embedded keys topics access
  snapshot-entries=8192 kept-entries=40 log-kib=8 seed=6292580950301797954 store network-micros=1000
  disk-micros=2000 upgrade-second=3 lag-node=2 lag=apply lag-micros=150000 waits wait-fault=stop
  write-timeout-ms=1500 scrub-mib append-bytes=65536 window-messages=4 cache-bytes=0
  checkpoint-micros=500000
op c100 34: kind=host-once node=33 caller=40 target=48 variant=728 timed
op c102 16: kind=host-fenced node=21 caller=18 target=35 variant=6
op c103 2: kind=host-replace node=38 caller=10 target=13 variant=499 timed
nemesis c100 2: kind=cut-incoming node=34 caller=53 target=20 variant=4 timed
op c100 38: kind=host-once node=12 caller=59 target=54 variant=10 timed
op c100 41: kind=host-once node=9 caller=53 target=34 variant=119 timed
op c100 42: kind=host-retry node=39 caller=46 target=37 variant=403
op c100 44: kind=host-retry node=15 caller=3 target=48 variant=582 timed
op c102 18: kind=host-transfer node=46 caller=8 target=56 variant=617
op c100 45: kind=host-once node=51 caller target=56 variant=23 timed
op c100 50: kind=host-reuse node=54 caller=3 target=57 variant=446
op c102 19: kind=host-fenced node=51 caller=42 target=58 variant=270 timed
op c100 54: kind=host-once node=24 caller=53 target=21 variant=362 timed
op c102 20: kind=host-fenced node=12 caller=58 target=31 variant=523
op c102 25: kind=host-fenced node=21 caller=14 target=56 variant=577 timed
op c100 66: kind=host-once node=3 caller=28 target=19 variant=118
op c100 73: kind=host-retry node=30 caller=2 target=17
op c102 27: kind=host-fenced node=27 caller=46 target=54 variant=492 timed
op c102 31: kind=host-fenced node=30 caller=11 target=51 variant=608 timed
op c100 75: kind=host-once node=51 caller=4 target=53 variant=254 timed
op c100 80: kind=host-once node=12 caller=19 target=2 variant=462 timed
op c100 109: kind=host-once node=24 caller=50 target=58 variant=839
op c100 113: kind=host-oversized node=45 caller=43 target=5 variant=781 timed
op c100 117: kind=host-once caller=25 target=10 variant=737
op c100 273: kind=host-retry node=14 caller=23 target=32 variant=711 timed
