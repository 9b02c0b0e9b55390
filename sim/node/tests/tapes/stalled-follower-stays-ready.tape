holdfast-tape 1
# A follower with a stalled log sends no reply in a new term, and must still update its status.
profile default
setup 0: seconds=3 stretch=3 seed=8
op c39 3: kind=append
nemesis 1: kind=stall-log variant=8
op c39 11: kind=append
