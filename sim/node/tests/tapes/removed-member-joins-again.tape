holdfast-tape 1
# A removed leader still seems connected when an empty node with its name is to join.
profile default
setup: seed=1567626943648174229 network-micros=1000 disk-micros=2000 kept-entries=5
op c39 18: kind=append
op c11 1: kind=leave node=38 caller=14 target=35 variant=680
nemesis 5: kind=isolate-with-a-peer node=5 caller=42 target=20 variant=176
op c11 5: kind=leave node=36 caller=15 target=28 variant=194
op c39 22: kind=append
op c11 6: kind=join node=15 caller=58 target=27 variant=223
