holdfast-tape 1
# property no-live-data-destroyed
# showed 1 of 1 records are gone, the first is record 1 of orders, appended by its owner on n1
# found by seed 0 of scenario orphan-sweep
scenario orphan-sweep local
act wait 0: for=300000
act n2 create 0: do
act wait 1: for=2000000
act n1 kill 0: do
act n1 start 0: do
act n2 create 1: do
act n1 produce 0: records
act n1 power-cut 0: do
act n2 create 2: do
act n3 lead 0: do
act n1 start 1: do
act n1>n3 cut 0: do
act wait 5: for=1500000
act n1>n3 mend 0: do
