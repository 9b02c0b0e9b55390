holdfast-tape 1
# The streams group bootstraps while one of two voters is being removed.
profile default
setup: seed=2 nodes=2 seconds=3 network-micros=15000 disk-micros=8000
op c11 3: kind=leave target=2
op c39 25: kind=append variant=266
