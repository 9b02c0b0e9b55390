holdfast-tape 1
# The owner of a topic was declared lost after the backup, and its disk returns for the restore. The rule that
# rebalances on a join must not move its old copies before the operator has chosen.
setup: plan=import prepared lost-owner seed=2
act 0: variant=1
