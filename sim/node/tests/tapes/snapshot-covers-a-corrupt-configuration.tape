holdfast-tape 1
# A snapshot covers a corrupt configuration entry. After the next compaction and restart, the log must still have it.
setup: plan=corruption seconds=4 snapshot-entries=5 kept-entries=1 log-kib=1 seed=21 disk-micros=8000 network-micros=1000
op c11 3: kind=join variant=1
act 10: kind=entry target=3 variant=17
