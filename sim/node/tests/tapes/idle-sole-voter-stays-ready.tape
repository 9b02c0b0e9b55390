holdfast-tape 1
# A snapshot of an idle sole voter ends long after its core's last step. The status that follows must be ready.
setup: nodes=1 seed=2 prepared=1 on-keys=1 disk-micros=8000 snapshot-entries=12
