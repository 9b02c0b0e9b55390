holdfast-tape 1
# A node is first restored from a later image than the first member, and must not join.
setup: plan=import history seconds=3
op c31 40: kind=enable_history
op c41 6: kind=export
act 0: variant=7
