holdfast-tape 1
# property no-live-data-destroyed
# showed 1 of 2 records are gone, the first is record 1 of retry, appended to orders after attachment 10
# found by seed 0 of scenario fresh-leader
scenario fresh-leader local
act n2 create 0: do
act n2 create 1: do
act n2 attach 0: do
act wait 1: for=2000000
act n1 kill 0: do
act n1 start 0: do
act n2>n3 cut 0: do
act n2 detach 0: do
act n2 attach 1: do
act n1 produce 0: records
act n1 power-cut 0: do
act n2 power-cut 0: do
act n1 start 1: do
act n3 stall 0: do
act wait 4: for=250000
act n2 start 0: do
