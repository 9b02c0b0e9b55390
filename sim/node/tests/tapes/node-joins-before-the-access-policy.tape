holdfast-tape 1
# A node is to join before the initial members have committed the access policy. It would serve any caller.
setup: peer-token seconds=2 seed=5
op c11 1: kind=join variant=1
