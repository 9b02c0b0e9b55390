holdfast-tape 1
# One transaction creates the keys of two candidates, and only one of them may lead.
profile default
setup: nodes snapshot-entries=12 log-kib=200 segment-kib=256 seed=13259145659667068285
  lag=apply-streams lag-micros=150000 history heartbeat-ms=80
  write-timeout-ms=1500 scrub-mib ready-micros=1000000 cache-kib=256
op c31 0: pace=3 txn=0 renew_leases=0 revoke_lease=0 lease_key_bytes=4 proclaim=0 resign=4 observe=4
op c31 162: kind=watch_revisions node=41 caller=6 target=38 variant=291
op c32 66: kind=transact node=33 target=41 variant=180
op c31 163: kind=grant_lease node=20 caller=26 target=21 variant=563
op c31 246: kind=campaign node=7 caller=44 target=39 variant=198
