holdfast-tape 1
# The first start creates the data directory, and fails to sync its parent.
profile default
setup 0: seconds=2 seed=20
nemesis 1: kind=disk-error caller=12 variant=20
op c11 2: kind=join variant=1
