holdfast-tape 1
# One member is recovered while the others still run.
setup: seconds=2
act 0: kind=rival
