holdfast-tape 1
# A member loses power and is removed while its last hello is still that of an empty node. Another empty node gets its name.
profile default
setup: seconds=5
op c11 2: kind=join variant=1
op c11 5: kind=leave target=3 variant=3
op c11 8: kind=join variant=1
