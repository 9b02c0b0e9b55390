holdfast-tape 1
# A node that replaces a member must not report the build of its predecessor as its own.
profile default
setup: seed=54 seconds=5 network-micros=5000
op c11 2: kind=replace target=2 variant=4
op c45 0: pace=8
op c45 82: kind=members node=32 variant=82
op c45 92: kind=members node=32 variant=92
op c45 94: kind=members node=32 variant=94
op c45 240: kind=members node=32 variant=240
op c45 242: kind=members node=32 variant=242
