holdfast-tape 1
# The streams group bootstraps while one of two voters is being removed.
profile default
setup: nodes=2 seed=247 seconds=3 network-micros=15000 disk-micros=8000
op c11 4: kind=leave target=2
op c39 36: kind=append
