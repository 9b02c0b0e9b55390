holdfast-tape 1
# A new member installs a snapshot from before its leader joined, and must keep the connection to that leader.
profile default
setup: nodes=2 snapshot-entries=12 kept-entries segment-kib=1024
  seed=18386778339034874602 network-micros=15000 lag-micros=150000 brokers
  write-timeout-ms=1500 scrub-mib=64 ready-entries=30 ready-micros=1000000 corruption
op c20 0: after-commits
op c11 3: kind=drain node=40 caller=7 target=34 variant=23
nemesis 5: kind=disk-error node=14 caller=4 target=45 variant=434
op c42 0: whoami=4 add_user=0 roles=0 set_role=4 set_strangers=4 idle=3
op c42 52: kind=set_role node=41 caller=58 target=4 variant=23
op c43 91: kind=register_broker node=38 caller=39 target=54 variant=699
op c20 78: kind=change_feed node=44 caller=11 target=45 variant=126
op c20 79: kind=streams node=10 caller=59 target=54 variant=168
op c20 80: kind=batch node=17 caller=25 target=44 variant=81
op c20 81: kind=abandon_streams node=4 caller=5 target=55 variant=687
op c20 82: kind=grant_lease node=40 caller=26 target=3 variant=82
op c20 83: kind=whoami node=48 caller=27 target=53 variant=682
op c20 150: kind=link node=53 caller=51 target=7 variant=421
op c20 151: kind=read_events node=39 caller=57 target=48 variant=770
op c20 152: kind=alter_topic node=42 caller=40 target=5 variant=643
op c20 153: kind=endpoints node=57 caller=52 target=20 variant=54
op c21 24: kind=broker_heartbeat node=20 caller=15 target=18 variant=436
op c21 25: kind=register_broker node=5 caller=38 target=28 variant=155
op c21 26: kind=register_broker node=17 caller=24 target=39 variant=554
op c21 27: kind=broker_heartbeat node=31 caller=11 target=55 variant=549
op c21 28: kind=broker_heartbeat node=19 caller=51 target=52 variant=680
op c21 29: kind=broker_heartbeat node=9 caller=32 target=52 variant=602
op c21 46: kind=get node=27 target=36 variant=670
op c21 47: kind=remove_remote node=21 caller=47 target=36 variant=402
op c21 48: kind=partitions node=16 caller target=15 variant=208
op c21 49: kind=list_links node=37 caller=7 target=44 variant=227
op c21 50: kind=create_topic node=23 caller=38 target=4 variant=810
op c21 51: kind=describe_topic node=56 caller=40 target=31 variant=156
op c21 52: kind=list_topics node=45 caller=5 target=48 variant=229
op c21 53: kind=confirm node=18 caller=59 target=50 variant=118
op c42 75: kind=set_role node=35 caller=34 target=50 variant=293
op c21 264: kind=create_topic node=52 caller=40 target=54 variant=248
op c21 265: kind=describe_topic node=28 caller=10 target=4 variant=586
op c21 266: kind=partitions node=13 caller=33 target=42 variant=595
op c21 267: kind=alter_topic node=53 caller=23 target=39 variant=311
op c21 268: kind=attach node=54 caller=24 target=31 variant=562
op c21 269: kind=delete_topic node=13 caller target=8 variant=489
op c42 76: kind=set_role node=34 caller=40 target=7 variant=358
op c11 10: kind=leave node=22 caller=59 target=57 variant=284
op c20 2452: kind=get node=41 caller=20 target=56 variant=366
op c20 2453: kind=list_links caller=4 target=11 variant=642
op c43 99: kind=broker_heartbeat node=28 caller=28 target=23 variant=626
act 2: kind=absent-voter node=2 caller=56 target=51 variant=228
