holdfast-tape 1
# A watcher starts in the future, and only other keys change. Requested progress must not wait for the next tick.
profile default
setup: history seconds=4
op c31 62: kind=watch_revisions target=7 variant=62
op c32 62: kind=put variant
op c31 63: kind=watch_revisions target=7 variant=63
op c32 64: kind=put variant
op c32 66: kind=put variant
op c32 68: kind=put variant
op c32 70: kind=put variant
