holdfast-tape 1
# The drain of a member that has left does not apply to the next member with its name.
profile default
setup 0: seconds=4
op c36 10: kind=create_topic variant=40
op c11 3: kind=leave target=2
op c11 5: kind=join variant=1
op c11 7: kind=move target=2 variant=40
