holdfast-tape 1
# A sole voter appends an entry while its log is busy. That step has no effect, and must still update the status.
setup: seed=19 nodes=1 seconds=4 disk-micros=20000
op c32 61: kind=put variant=60
op c32 61: kind=put variant=93
op c32 62: kind=put variant=659
op c32 63: kind=put variant=63
