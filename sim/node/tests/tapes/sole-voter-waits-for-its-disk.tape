holdfast-tape 1
# A sole voter appends an entry while its log is busy. That step has no effect, and must still update the status.
setup: nodes=1 seconds=1 small-disk seed=4 disk-micros=20000
act 3: kind=quota-with-history
