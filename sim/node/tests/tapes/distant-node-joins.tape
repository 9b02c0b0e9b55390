holdfast-tape 1
# A round trip to the new node takes longer than the timeout of one connection attempt.
profile default
setup 0: distance-micros=110000
op c11 2: kind=join variant=1
