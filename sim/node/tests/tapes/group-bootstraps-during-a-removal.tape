holdfast-tape 1
# The streams group bootstraps while one of two voters is being removed.
profile default
setup: nodes=2 seed=6424568445186387930 seconds=18 snapshot-entries=100 kept-entries=40
op c39 84: kind=append
op c11 6: kind=transfer node=50 caller=55 target=53 variant=137
nemesis 24: kind=stall-log node=11 caller=29 target=23 variant=314
op c11 20: kind=transfer node=20 caller=38 target=33 variant=6
nemesis 31: kind=kill node=8 caller=2 target=56 variant=217
op c11 23: kind=leave node=17 caller=31 target=39 variant=326
