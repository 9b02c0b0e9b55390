holdfast-tape 1
# A diverged store of the streams was never marked for a rebuild, so its replica served and stopped in turn forever.
setup: corruption seconds=3
op c39 20: kind=append
act 10: kind=diverged-store caller=1
