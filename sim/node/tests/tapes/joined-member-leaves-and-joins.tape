holdfast-tape 1
# A member leaves while its last hello is still that of an empty node, and another empty node gets its name.
profile default
setup: seconds=4
op c11 2: kind=join variant=1
op c11 5: kind=leave target=3
op c11 6: kind=join variant=1
nemesis 4: kind=slow-link node=3 variant=2
