# shellcheck shell=bash
section 'Quick start'
start_block dev
dev=$background
within 30 grep -qx ready $work/dev.log

section 'Write and read'
run_block

section 'Kill the leader'
run_block
within 10 grep -q 'to start it again' $work/dev.log
restart=$(grep -A 1 'to start it again' $work/dev.log | tail -n 1)
$restart 2>$work/again.log &
again=$!
all_agree() { # three members, one digest
  holdfast status | awk '$3 == "ok" { n++; digests[$9] } END { exit !(n == 3 && length(digests) == 1) }'
}
within 20 all_agree
run_block

section 'Start over'
kill $again $dev
wait
run_block
[ ! -e .holdfast-dev ]

section 'Other systems' # .ci/systems checks its table
