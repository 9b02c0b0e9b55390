holdfast-tape 1
# property compaction
# showed n2 discards its log through i133, but its published snapshot ends at i0 and its store is durable through i133
# found by seed 1152921504618848024 of profile default
profile default
setup: wan snapshot-entries=21 checkpoint-bytes=19054 checkpoint-after=3418654 segment-pages=15
  delay=9636 jitter=4025 clients=4 operations=286 held=75096
setup 2: append-bytes=512 reads
setup 9: on-demand
change: plays founders=2
op c1 0: time=31548 at=2 again-after=88450
op c2 0: time=8205 at again-after=26552
op c3 0: time=33398 patience=789540 unique
op c4 0: time=8400 at=2 again-after=16696
op: plays at-once=2 writes-behind history
boot n1 0: member=13793357997702739550 seed=2556780502217652524
boot n2 0: member=10544041786050977457 seed=5177837661912315141
dial n2>n1 0: after=3040
boot n3 0: member=4707813633951822658 seed=6082772186176608941
dial n3>n1 0: after=4816
dial n3>n2 0: after=2333
boot n1 forming 0: seed=17104277696311906818
dial n1>n2 0: after=1542
dial n1>n3 0: after=1819
aim n1 startup 0: fault=isolate for=475915 variant=33
job n1 spare 0: takes=561
dial n2>n1 1: after=75638
job n1 add-spare 0: takes=550
job n1 spare 1: takes=153
job n1 add-spare 1: takes=729
dial n1>n2 1: after=84830
dial n1>n3 1: after=98459
try c4 0: at=2 again-after=60904
try c2 0: patience=1692725
dial n2>n1 2: after=156321
try c4 1: patience=2056964 unique
dial n1>n2 2: after=99867
op 1: at=2 commands history-commands=3
try c1 0: at=2 again-after=34873
dial n1>n3 3: after=197389
try c1 1: at=2 again-after=17224
try c1 2: patience=1164965
dial n1>n2 3: after=160309
op 2: linearizable history-commands=2 history-kind=put history-key=43 size=9 padding=50 enables.1
  range=4 prefix=2
dial n2>n1 3: after=60205
dial n2>n1 4: after=158717
op 3: at commands history-commands=2
dial n1>n2 4: after=56568
dial n1>n3 4: after=121337
op 4: at commands=2 history-commands=2
dial n1>n2 5: after=181296
dial n2>n1 5: after=191167
dial n1>n3 5: after=136372
op 5: at=2 commands
boot n2 forming 0: seed=5990550474133694902
dial n2>n1 6: after=2289
dial n2>n3 0: after=3035
aim n2 startup 0: fault=isolate for=691633 variant=18 late after=56193
job n2 spare 0: takes=1049
dial n1>n2 6: after=60185
job n2 add-spare 0: takes=1070
job n2 spare 1: takes=871
job n2 add-spare 1: takes=1018
dial n2>n3 1: after=45468
op 6: at=2 commands history-commands=3
dial n1>n3 6: after=99999
message n2>n1 vote-reply 0: delay=990
job n1 persist 0: takes=792
dial n2>n3 2: after=80447
aim n2 vote-write 0: fault=disk-error for=136223 variant=49
job n2 persist 0: takes=563
job n1 watermark 0: takes=356
op 7: at=2 commands history-commands=3
dial n1>n3 7: after=99999
job n2 reopen-log 0: takes=1066
job n2 persist 1: takes=380
job n2 spare 2: takes=436
job n2 add-spare 2: takes=321
job n2 watermark 0: takes=1262
op 8: at=2 commands history-commands
dial n1>n3 8: after=99999
dial n2>n3 5: after=76342
reply c3 0: again-after=72991
dial n2>n3 6: after=82980
try c3 0: at=2 again-after=93862
op 9: key=2 history-commands=3 enables history-kind=put history-key=29 size=4 padding=18 enables.2
  range=2 history-key.1=96 in-the-past linearizable.1
dial n1>n3 9: after=99999
dial n2>n3 7: after=76355
try c3 1: at patience=877931 unique
op 10: commands=2 key operations=3 key.1 operation=3 operation.1 key.3 operation.2=4 size=3
  padding=36 operations.1=3 key.4 operation.3=3 key.5 operation.4 operation.5 kind.1=once once=4
  key.7=3 size.1=10 padding.1=74 linearizable history-commands=2 enables enables.1 history-key=82
  in-the-past
nemesis 20: kind=false-reset
dial n1>n3 10: after=80737
dial n2>n3 8: after=76647
dial n1>n3 11: after=36951
op 11: commands kind=stream creates at.1=12 linearizable history-commands=3 enables
  history-kind=revoke lease history-kind.1=enable range=9 history-key=34 history-key.1=72
  in-the-past
dial n1>n3 12: after=75972
dial n2>n3 9: after=69166
op 12: at commands kind=stream deed=12 linearizable history-commands=2 history-kind=put
  history-key=15 size=8 padding=73 enables.1 history-key.1=26
change 13: wish=replace
dial n1>n3 13: after=29742
dial n1>n3 14: after=93560
dial n2>n3 12: after=89442
op 13: at commands kind=stream creates at.1=15 history-commands range=8 history-key=3 success=2 op=8
  range.1=5 prefix=2 failure=4 op.1=8 range.2=3 history-key.1=45 op.2=6 range.3=8 history-key.2=58
  success.1=6 history-key.3=52 padding=114 op.4=6 history-key.4=88 success.2=5 op.5=2 leased.1
  lease=3 history-key.5=58 size.1=13 op.6=8 range.5=3 history-key.6=45 in-the-past.2 failure.1=3
  op.7=3 leased.2 lease.1 history-key.7=31 size.2=13 failure.2=2 history-key.8=49 size.3=5
  padding.1=8 history-key.9=34
dial n1>n3 15: after=45818
reply c1 0: again-after=39414
message n1>n2 vote-reply 0: delay=2022
message n2>n1 vote-reply 1: delay=1117
job n2 persist 2: takes=523
aim n1 vote-write 1: fault=disk-error for=1543293 variant=12
job n1 persist 1: takes=1009
message n1>n2 vote-reply 1: delay=424
dial n1>n3 16: after=87950
try c1 3: at patience=2045730
dial n2>n3 13: after=76702
op 14: linearizable history-commands history-kind=revoke lease=2 checked range=3 history-key=25
  linearizable.1
job n2 watermark 1: takes=1265
dial n1>n3 17: after=61802
dial n2>n3 14: after=62815
job n1 reopen-log 0: takes=3650
job n1 persist 2: takes=1271
job n1 spare 2: takes=1179
job n1 add-spare 2: takes=574
op 15: at=2 commands history-commands
dial n1>n3 18: after=50130
job n1 watermark 1: takes=1065
dial n2>n3 15: after=94791
dial n1>n3 19: after=79320
op 16: commands kind=stream creates at.1=7 range=8 history-key=32 in-the-past linearizable.1
nemesis 32: kind=false-reset
dial n2>n3 16: after=99999
dial n1>n3 20: after=82427
op 17: at commands=2 kind=key size=15 kind.1=stream creates at.1=2 linearizable history-commands=3
  enables history-kind=put history-key=32 size.1=9 padding=31 history-kind.1=put history-key.1=81
  size.2=8 padding.1=59
dial n2>n3 17: after=99999
reply c2 0: again-after=93385
dial n1>n3 21: after=35900
dial n1>n3 22: after=35861
message n1>n2 vote-reply 2: delay=2401
job n2 persist 3: takes=1422
op 18: at linearizable.1
dial n1>n3 23: after=63597
job n1 persist 3: takes=353
message n1>n2 vote-reply 3: delay=3143
message n2>n1 append 0: delay=616
message n2>n1 heartbeat 0: delay=1815
job n2 persist 4: takes=1221
try c2 1: at patience=1443704
job n2 persist 5: takes=110
dial n2>n3 18: after=99999
message n1>n2 forward 0: delay=2198
message n1>n2 forward 1: delay=372
message n1>n2 forward 2: delay=814
message n1>n2 forward 3: delay=1769
message n1>n2 forward 4: delay=3748
message n1>n2 forward 5: delay=1428
message n1>n2 forward 6: delay=2245
message n1>n2 forward 7: delay=675
message n1>n2 forward 8: delay=3919
message n1>n2 forward 9: delay=716
message n1>n2 forward 10: delay=1724
message n1>n2 forward 11: delay=536
message n1>n2 forward 12: delay=1350
message n1>n2 forward 13: delay=3525
message n1>n2 read-index 0: delay=3320
message n1>n2 read-index 1: delay=1972
message n1>n2 read-index 2: delay=2262
message n1>n2 read-index 3: delay=4023
message n1>n2 read-index 4: delay=3957
message n1>n2 read-index 5: delay=1721
job n1 persist 4: takes=1168
message n1>n2 append-reply 0: delay=1275
message n1>n2 append-reply 1: delay=62
job n2 persist 6: takes=901
job n2 persist 7: takes=1133
message n2>n1 read-index 0: delay=2897
message n2>n1 read-index 1: delay=303
message n2>n1 read-index 2: delay=3671
message n2>n1 read-index 3: delay=3705
message n2>n1 read-index 4: delay=1834
message n2>n1 read-index 5: delay=2586
message n2>n1 append 1: delay=1748
message n2>n1 append 2: delay=763
message n2>n1 append 3: delay=160
message n2>n1 append 4: delay=3776
message n2>n1 append 5: delay=2028
message n2>n1 append 6: delay=291
message n2>n1 append 7: delay=4020
message n2>n1 append 8: delay=2498
message n2>n1 append 9: delay=1366
job n2 persist 8: takes=1331
job n1 persist 5: takes=90
message n1>n2 append-reply 2: delay=3775
job n1 persist 6: takes=827
message n1>n2 append-reply 3: delay=60
job n1 persist 7: takes=742
message n1>n2 append-reply 4: delay=2163
job n1 persist 8: takes=293
message n1>n2 append-reply 5: delay=2885
reply c3 1: again-after=157852
dial n1>n3 24: after=67648
message n2>n1 heartbeat 1: delay=1971
message n2>n1 heartbeat 2: delay=882
message n2>n1 heartbeat 3: delay=2101
op c1 1: time=1908545 kind=barrier at=2 again-after=74581
message n2>n1 heartbeat 4: delay=366
message n2>n1 heartbeat 5: delay=2263
op c2 1: time=1954905 kind=put key padding=73 at patience=2181784 unique
job n2 pin 0: takes=416
job n2 build 0: takes=1183
job n2 checkpoint 0: takes=2623
job n2 build 1: takes=124
aim n2 snapshot-build 2: fault=disk-error for=361802 variant=30
job n2 build 2: takes=341
aim n2 snapshot-build 3: fault=disk-error for=173891 variant=13
job n2 build 3: takes=1182
job n2 writeback 0: takes=1729
job n2 build 4: takes=966
job n2 writeback 1: takes=1981
job n2 writeback 2: takes=177
message n1>n2 forward 14: delay=1366
message n1>n2 forward 15: delay=590
message n1>n2 forward 16: delay=2802
message n1>n2 forward 17: delay=3799
message n1>n2 forward 18: delay=243
message n1>n2 forward 19: delay=3598
message n1>n2 forward 20: delay=2642
message n1>n2 forward 21: delay=3471
message n1>n2 forward 22: delay=2178
message n1>n2 forward 23: delay=2469
message n1>n2 forward 24: delay=3680
message n1>n2 forward 25: delay=2191
message n1>n2 forward 26: delay=469
message n1>n2 forward 27: delay=1691
message n1>n2 append-reply 6: delay=335
op c4 1: time=1921551 kind=barrier key at=2 again-after=68422
job n1 pin 0: takes=818
job n1 build 0: takes=876
job n1 checkpoint 0: takes=1759
job n1 build 1: takes=854
job n1 build 2: takes=443
job n1 writeback 0: takes=1787
job n1 build 3: takes=281
job n1 build 4: takes=857
job n1 writeback 1: takes=354
job n1 writeback 2: takes=1243
job n2 checkpoint 1: takes=4293
job n2 watermark 2: takes=361
op 19: at commands kind=place creates with-schema size=13 range=2 history-key=30 in-the-past
message n2>n1 append 10: delay=2864
job n2 persist 9: takes=276
job n2 spare 3: takes=887
job n2 add-spare 3: takes=141
job n1 checkpoint 1: takes=1046
job n1 compact 0: takes=495
job n1 watermark 2: takes=902
job n1 persist 9: takes=636
message n1>n2 append-reply 7: delay=2166
message n2>n1 heartbeat 6: delay=1227
dial n2>n3 19: after=99999
message n2>n1 heartbeat 7: delay=1389
message n1>n2 append-reply 8: delay=3833
dial n1>n3 25: after=66389
job n2 watermark 3: takes=748
message n2>n1 append 11: delay=852
job n2 persist 10: takes=399
job n1 watermark 3: takes=1470
job n1 persist 10: takes=851
message n1>n2 append-reply 9: delay=1286
job n1 spare 3: takes=654
job n1 add-spare 3: takes=233
message n2>n1 heartbeat 8: delay=3662
message n2>n1 heartbeat 9: delay=1249
op c2 2: time=1993427 kind=barrier patience=1912596 unique
message n1>n2 append-reply 10: delay=702
try c1 4: patience=2442909 unique
message n1>n2 read-index 6: delay=1716
try c4 2: at=2 again-after=28878
message n1>n2 read-index 7: delay=88
message n2>n1 read-index 6: twice second-after=13501 delay=1677
op 20: commands kind=place creates ms gives owned with-schema size=6 padding=3 linearizable range=7
  prefix=5
message n1>n2 forward 28: delay=2297
message n1>n2 read-index 8: delay=2752
nemesis 40: kind=clock-rate node=2
dial n1>n3 26: after=54343
message n2>n1 read-index 7: delay=2310
job n2 watermark 4: takes=1267
op c1 2: time=2016299 kind=put padding=6 at patience=729895 unique
message n2>n1 append 12: delay=2765
job n2 persist 11: takes=346
message n2>n1 read-index 8: delay=767
op c2 3: time=2030067 kind=put key padding=86 at patience=1345480 unique
job n1 watermark 4: takes=937
message n2>n1 append 13: delay=1680
job n2 persist 12: takes=1004
try c4 3: at=2 again-after=19704
message n2>n1 heartbeat 10: delay=716
dial n2>n3 20: after=99999
job n1 persist 11: takes=466
message n1>n2 append-reply 11: delay=1715
try c3 2: patience=2216784 unique
message n1>n2 forward 29: delay=1035
job n1 persist 12: takes=315
message n1>n2 append-reply 12: delay=1451
message n1>n2 append-reply 13: delay=1178
message n2>n1 append 14: delay=2223
job n2 persist 13: takes=873
message n2>n1 heartbeat 11: delay=3948
message n2>n1 append 15: twice second-after=1105 delay=1156
job n2 persist 14: takes=1401
try c4 4: patience=2037188 unique
message n1>n2 read-index 9: twice second-after=64944 delay=44
message n2>n1 heartbeat 12: delay=1578
op c1 3: time=2050976 kind=barrier at=2 again-after=41786
job n1 persist 13: takes=814
message n1>n2 append-reply 14: delay=1581
job n1 persist 14: takes=1030
message n1>n2 append-reply 15: delay=675
message n2>n1 read-index 9: delay=2427
message n2>n1 heartbeat 13: delay=2656
op c2 4: time=2068560 kind=cas key padding=81 at=2 again-after=30337
dial n1>n3 27: after=48166
message n2>n1 heartbeat 14: delay=1514
op c4 2: time=2078238 kind=delete-topic key padding=12 patience=2239719
op c3 1: time=2144464 kind=delete-topic padding=33 at patience=1246668
message n2>n1 heartbeat 15: delay=3570
message n1>n2 forward 30: delay=1879
message n1>n2 append-reply 16: delay=443
job n2 watermark 5: takes=934
message n2>n1 append 16: delay=2981
job n2 persist 15: takes=915
try c1 5: patience=952085
message n1>n2 read-index 10: delay=2372
job n1 watermark 5: takes=1170
try c2 2: at patience=2466212 unique
message n2>n1 append 17: delay=384
job n2 persist 16: takes=878
op 21: at commands=2 kind=stream creates at.1=10 kind.1=stream deed=2 events=2 size=5 padding=63
  size.1=8 padding.1=109 key=3 history-commands=3 range history-key=55 success=6 op=9 range.1=8
  history-key.1=12 in-the-past op.1=6 range.2=2 history-key.2=95 success.1 op.2=6 range.3
  history-key.3=99 success.2=2 op.3=5 range.4=8 history-key.4=35 failure=2 op.4 history-key.5=93
  size.2=11 padding.2=28 failure.1=5 op.5=4 range.5=9 history-key.6=46 history-key.7=95
  history-key.8=44 padding.3=2 op.7=3 history-key.9=59 size.4=2 padding.4=112 failure.2=5 op.8=4
  range.6=8 history-key.10=27 leased.3 lease=2 history-key.11=14 size.5=12 history-key.12=50
  success.3 op.10 size.6=14 padding.5=59 failure.3=6 op.11=5 range.8=4 prefix=3 op.12=4 range.9=8
  history-key.14=66 op.13=8 range.10=7 history-kind.2=put leased.5 lease.1 history-key.15=73
  size.7=10 padding.6=90 range.11=9 history-key.16=30 history-key.17=78 in-the-past.2
message n2>n1 append 18: delay=846
job n2 persist 17: takes=599
message n2>n1 append 19: delay=2537
message n2>n1 append 20: delay=3758
message n2>n1 append 21: delay=2704
message n2>n1 append 22: delay=968
change 22: wish=hand-over
job n2 persist 18: takes=394
job n2 spare 4: takes=995
job n2 add-spare 4: takes=1112
job n1 persist 15: takes=844
message n1>n2 append-reply 17: twice second-after=26410 delay=2449
dial n1>n3 28: after=57543
message n2>n1 read-index 10: delay=1953
job n1 persist 16: takes=1285
message n1>n2 append-reply 18: delay=3636
job n1 persist 17: takes=481
message n1>n2 append-reply 19: delay=900
job n1 persist 18: takes=325
message n1>n2 append-reply 20: twice second-after=35156 delay=378
message n2>n1 read-index 11: delay=1718
job n1 persist 19: takes=1487
message n1>n2 append-reply 21: delay=1345
job n1 persist 20: takes=278
message n1>n2 append-reply 22: delay=1073
job n1 spare 4: takes=504
message n2>n1 heartbeat 16: delay=431
job n1 add-spare 4: takes=625
op c1 4: time=2158647 kind=put padding=66 at patience=2011867 unique
message n2>n1 heartbeat 17: delay=670
dial n2>n3 21: after=99999
message n2>n1 heartbeat 18: delay=769
message n2>n1 heartbeat 19: twice second-after=50729 delay=1789
message n2>n1 heartbeat 20: delay=79
op c2 5: time=2136406 kind=put padding=81 at patience=1484446
op c4 3: time=2134398 kind=put padding=83 at patience=918304 unique
message n2>n1 heartbeat 21: twice second-after=52180 delay=677
message n2>n1 heartbeat 22: delay=211
message n1>n2 append-reply 23: delay=441
message n2>n1 append 23: delay=3950
job n2 persist 19: takes=1456
message n2>n1 append 24: delay=491
job n2 persist 20: takes=984
message n2>n1 append 25: delay=2452
job n2 persist 21: takes=349
job n1 persist 21: takes=382
message n1>n2 append-reply 24: delay=1748
job n1 persist 22: takes=1416
message n1>n2 append-reply 25: delay=450
job n1 persist 23: takes=234
message n1>n2 append-reply 26: delay=75
message n2>n1 append 26: delay=2004
job n2 persist 22: takes=611
message n2>n1 heartbeat 23: delay=2473
op c4 4: time=2193588 kind=put key padding at patience=914504 unique
message n2>n1 heartbeat 24: delay=3723
op c2 6: time=2172977 kind=put padding=61 patience=2038656 unique
dial n1>n3 29: after=25480
message n2>n1 heartbeat 25: delay=3875
op c3 2: time=2189633 kind=cas key padding=48 at=2 again-after=13528
message n2>n1 heartbeat 26: delay=2041
job n1 persist 24: takes=1116
message n1>n2 append-reply 27: delay=2238
message n1>n2 forward 31: delay=1810
message n1>n2 append-reply 28: delay=38
message n2>n1 heartbeat 27: delay=1649
op c1 5: time=2257504 kind=barrier at=2 again-after=91717
message n2>n1 append 27: delay=3159
job n2 persist 23: takes=1279
dial n1>n3 30: after=93386
message n2>n1 append 28: delay=2494
job n2 persist 24: takes=172
job n1 persist 25: takes=1492
message n1>n2 append-reply 29: delay=1898
op 22: commands=2 kind=link kind.1=place creates.1 history-commands history-kind=enable
  history-key=35 linearizable.1
message n1>n2 forward 32: delay=1073
message n1>n2 forward 33: delay=1530
message n1>n2 forward 34: delay=4018
message n1>n2 read-index 11: delay=1537
try c3 3: at=2 again-after=74429
job n1 persist 26: takes=583
message n1>n2 append-reply 30: delay=1500
message n2>n1 heartbeat 28: delay=9
message n2>n1 append 29: delay=201
job n2 persist 25: takes=1460
message n2>n1 append 30: delay=3139
message n2>n1 read-index 12: delay=3412
job n2 persist 26: takes=618
message n2>n1 append 31: delay=402
job n2 persist 27: takes=1123
message n2>n1 heartbeat 29: delay=3843
op c4 5: time=2227255 kind=barrier key at patience=2075225
message n2>n1 heartbeat 30: delay=2507
op c2 7: time=2235961 kind=barrier key patience=627483
job n1 persist 27: takes=1091
dial n2>n3 22: after=99999
message n1>n2 append-reply 31: delay=459
job n1 persist 28: takes=1146
message n1>n2 append-reply 32: delay=2247
job n1 persist 29: takes=926
message n1>n2 append-reply 33: delay=705
message n2>n1 heartbeat 31: delay=1475
message n1>n2 append-reply 34: delay=1538
message n2>n1 heartbeat 32: delay=2337
message n1>n2 read-index 12: delay=1905
message n2>n1 heartbeat 33: delay=2275
message n2>n1 heartbeat 34: delay=1017
message n1>n2 append-reply 35: delay=1041
message n2>n1 read-index 13: delay=1975
job n1 pin 1: takes=928
op c4 6: time=2257171 kind=put padding=113 at patience=1483263
job n1 build 5: takes=625
job n1 checkpoint 2: takes=3110
job n1 build 6: takes=1015
job n1 build 7: takes=792
job n1 build 8: takes=1035
job n1 writeback 3: takes=368
job n1 build 9: takes=1087
job n1 writeback 4: takes=136
job n1 writeback 5: takes=1764
job n1 writeback 6: takes=1960
message n2>n1 append 32: delay=3520
job n2 persist 28: takes=1405
reply c2 8: again-after=37881
message n2>n1 heartbeat 35: delay=3233
job n1 persist 30: takes=1389
message n1>n2 append-reply 36: delay=2362
job n1 checkpoint 3: takes=3393
try c3 4: at=2 again-after=25737
dial n1>n3 31: after=99414
message n1>n2 append-reply 37: delay=75
job n1 compact 1: takes=628
message n2>n1 heartbeat 36: delay=3784
op c4 7: time=2315517 kind=put key padding=107 patience=343988
try c2 3: patience=1472371
message n1>n2 read-index 13: delay=3711
op 23: at=2 history-commands
change 24: wish=promote
try c3 5: at patience=623922 unique
message n2>n1 append 33: delay=1452
job n2 persist 29: takes=1166
message n2>n1 read-index 14: delay=2737
job n1 persist 31: takes=1469
message n1>n2 forward 35: delay=493
message n1>n2 append-reply 38: delay=1671
message n2>n1 heartbeat 37: delay=1005
dial n2>n3 23: after=99999
op c2 8: time=2333594 kind=delete at=2 again-after=34764
message n2>n1 append 34: delay=3375
job n2 persist 30: takes=969
job n2 spare 5: takes=513
job n2 add-spare 5: takes=334
message n2>n1 heartbeat 38: delay=3806
op c3 3: time=2358051 kind=put key padding=4 patience=684245 unique
message n1>n2 append-reply 39: delay=230
job n1 persist 32: takes=515
message n1>n2 append-reply 40: delay=264
job n1 spare 5: takes=774
job n1 add-spare 5: takes=131
message n2>n1 heartbeat 39: delay=3944
try c1 6: at patience=1366651 unique
message n2>n1 heartbeat 40: delay=2286
message n1>n2 forward 36: delay=1997
message n1>n2 append-reply 41: delay=1500
op c4 8: time=2375452 kind=put padding=25 at patience=1879167 unique
try c2 4: at=2 again-after=40014
message n2>n1 heartbeat 41: twice second-after=25961 delay=483
message n2>n1 append 35: delay=3566
job n2 persist 31: takes=1168
op c1 6: time=2380219 kind=barrier patience=1652492 unique
message n2>n1 append 36: delay=3715
job n2 persist 32: takes=1294
message n1>n2 append-reply 42: delay=2158
message n1>n2 read-index 14: delay=1967
dial n1>n3 32: after=54115
job n1 persist 33: takes=656
message n1>n2 append-reply 43: delay=1035
job n1 persist 34: takes=228
message n1>n2 append-reply 44: twice second-after=50824 delay=3549
message n2>n1 read-index 15: twice second-after=18719 delay=3477
message n2>n1 heartbeat 42: delay=986
op 24: at=2 history-commands
message n2>n1 heartbeat 43: delay=3361
op c4 9: time=2418115 kind=cas key padding=46 patience=809330 unique
op c1 7: time=2434337 kind=put padding=61 patience=1838536
op c3 4: time=2466235 kind=put key padding=18 at patience=350423
message n1>n2 append-reply 45: delay=3700
try c2 5: at patience=986212
message n2>n1 append 37: delay=2208
job n2 persist 33: takes=168
message n1>n2 forward 37: delay=2542
message n2>n1 heartbeat 44: delay=384
job n1 persist 35: takes=95
message n1>n2 append-reply 46: delay=2375
dial n2>n3 24: after=99999
message n1>n2 append-reply 47: delay=1037
message n2>n1 append 38: delay=251
job n2 persist 34: takes=593
message n2>n1 heartbeat 45: delay=3119
op c2 9: time=2442022 kind=delete key padding=117 patience=461934
message n1>n2 forward 38: delay=702
dial n1>n3 33: after=33666
job n1 persist 36: takes=1404
message n1>n2 append-reply 48: delay=605
message n1>n2 forward 39: delay=3555
message n2>n1 append 39: delay=2467
job n2 persist 35: takes=1067
message n2>n1 heartbeat 46: delay=2587
message n2>n1 append 40: delay=2590
job n2 persist 36: takes=86
job n1 persist 37: takes=1041
message n1>n2 append-reply 49: delay=3908
op c4 10: time=2525068 kind=put padding=82 at=2 again-after=55781
message n2>n1 append 41: delay=570
job n2 persist 37: takes=879
job n1 persist 38: takes=1359
dial n1>n3 34: after=98676
message n1>n2 append-reply 50: delay=3688
message n2>n1 heartbeat 47: delay=3540
message n2>n1 heartbeat 48: delay=410
job n1 persist 39: takes=633
message n1>n2 append-reply 51: delay=2001
message n2>n1 heartbeat 49: delay=36
message n1>n2 append-reply 52: delay=348
op c1 8: time=2487236 kind=create-topic key padding=12 at patience=693025 unique
message n2>n1 append 42: delay=3331
job n2 persist 38: takes=188
message n2>n1 heartbeat 50: delay=745
op c3 5: time=2508521 kind=create-topic padding=29 at patience=585330
op c2 10: time=2506339 kind=cas key padding=60 at patience=1493340 unique
op 25: at=2 commands
change 26: wish=promote
job n1 persist 40: takes=754
message n1>n2 append-reply 53: delay=3174
message n2>n1 append 43: delay=1495
job n2 persist 39: takes=1455
message n2>n1 append 44: delay=3081
job n2 persist 40: takes=1089
message n2>n1 heartbeat 51: delay=2259
op c1 9: time=2524833 kind=cas key padding=113 at=2 again-after=86834
job n1 persist 41: takes=963
message n1>n2 append-reply 54: delay=1340
message n2>n1 heartbeat 52: delay=1477
job n1 persist 42: takes=332
message n1>n2 append-reply 55: delay=2458
dial n2>n3 25: after=41409
message n2>n1 heartbeat 53: delay=1813
op c2 11: time=2549498 kind=barrier key at patience=2355485
message n1>n2 append-reply 56: delay=2556
message n2>n1 heartbeat 54: delay=2307
op c3 6: time=2546468 kind=delete padding=110 at patience=2163607
message n2>n1 append 45: delay=127
job n2 persist 41: takes=965
message n2>n1 heartbeat 55: delay=3449
job n1 persist 43: takes=1353
message n1>n2 append-reply 57: delay=174
message n1>n2 append-reply 58: delay=3281
dial n2>n3 26: after=29604
dial n1>n3 35: after=67408
message n2>n1 heartbeat 56: delay=36
op c3 7: time=2588922 kind=delete-topic padding=57 at patience=1806632 unique
message n2>n1 heartbeat 57: delay=836
op c2 12: time=2589420 kind=put key padding=70 patience=783794
message n1>n2 append-reply 59: delay=2718
try c4 5: patience=2396527
message n1>n2 forward 40: delay=277
message n2>n1 append 46: delay=2986
job n2 persist 42: takes=1351
message n1>n2 forward 41: delay=3775
job n2 spare 6: takes=666
message n2>n1 append 47: delay=1243
job n2 persist 43: takes=773
job n2 add-spare 6: takes=280
dial n2>n3 27: after=56493
op 26: at commands=2 kind=stream creates kind.1=stream unacknowledged events=2 size=14 padding=68
  size.1=6 padding.1=110 key history-commands=2 range=9 history-key=97 history-key.1=7 success=6
  op=2 history-key.2=44 size.2 padding.2=26 op.1 history-key.3=78 size.3=10 padding.3=95 op.2=3
  history-key.4=35 size.4=4 padding.4=72 failure=5 op.3=7 range.1=5 prefix=2 in-the-past op.4
  history-key.5=79 history-kind.1=put history-key.6=39 linearizable.1
message n2>n1 append 48: delay=3748
job n2 persist 44: takes=347
message n2>n1 append 49: delay=3908
message n2>n1 append 50: delay=3672
message n2>n1 append 51: delay=1410
message n2>n1 heartbeat 58: twice second-after=49013 delay=2356
job n2 persist 45: takes=1185
job n1 persist 44: takes=243
message n1>n2 append-reply 60: delay=1491
job n1 persist 45: takes=530
job n1 spare 6: takes=422
message n1>n2 append-reply 61: delay=3247
job n1 add-spare 6: takes=514
message n2>n1 append 52: delay=2354
job n2 persist 46: takes=343
try c1 7: patience=1952046
message n1>n2 forward 42: delay=1428
message n1>n2 append-reply 62: delay=1433
message n2>n1 heartbeat 59: delay=391
op c3 8: time=2635328 kind=cas padding=116 at=2 again-after=53775
job n1 persist 46: takes=133
message n1>n2 append-reply 63: delay=527
job n1 persist 47: takes=1291
message n1>n2 append-reply 64: delay=3160
job n1 persist 48: takes=1435
message n2>n1 heartbeat 60: delay=2139
message n1>n2 append-reply 65: twice second-after=24638 delay=1404
message n2>n1 heartbeat 61: delay=2227
message n2>n1 append 53: delay=2584
job n2 persist 47: takes=1408
message n2>n1 heartbeat 62: delay=2483
op c4 11: time=2643257 kind=create-topic padding=59 at patience=1141229 unique
message n2>n1 heartbeat 63: delay=1350
message n2>n1 heartbeat 64: delay=2106
message n1>n2 append-reply 66: delay=356
dial n1>n3 36: after=84821
job n1 persist 49: takes=435
message n1>n2 append-reply 67: twice second-after=48820 delay=660
op c2 13: time=2673962 kind=put key padding=117 at patience=2049911
job n1 pin 2: takes=433
job n1 build 10: takes=655
job n1 checkpoint 4: takes=5498
job n1 build 11: takes=1123
job n1 build 12: takes=990
job n1 build 13: takes=434
job n1 build 14: takes=135
message n2>n1 append 54: delay=3209
job n2 persist 48: takes=308
job n1 writeback 7: takes=1435
message n2>n1 heartbeat 65: delay=3197
job n1 writeback 8: takes=1412
job n1 writeback 9: takes=872
dial n2>n3 28: after=36427
nemesis 53: kind=read-failure
job n1 persist 50: takes=233
message n1>n2 append-reply 68: delay=2410
op c1 10: time=2670095 kind=cas key padding=90 patience=1904907
message n1>n2 append-reply 69: delay=1049
job n1 compact 2: takes=763
message n2>n1 heartbeat 66: delay=3970
op c4 12: time=2682480 kind=put key padding=88 at=2 again-after=310446
message n2>n1 heartbeat 67: delay=1983
message n1>n2 forward 43: delay=712
message n2>n1 append 55: delay=2573
job n2 persist 49: takes=1077
message n2>n1 append 56: delay=980
job n2 persist 50: takes=943
message n1>n2 append-reply 70: delay=2537
dial n2>n3 29: after=42781
job n1 persist 51: takes=763
message n1>n2 append-reply 71: delay=3387
try c3 6: patience=939809 unique
message n1>n2 forward 44: delay=3329
job n1 persist 52: takes=1097
message n1>n2 append-reply 72: delay=3455
message n2>n1 heartbeat 68: delay=3352
op c2 14: time=2709889 kind=put padding=60 patience=1206917
op 27: at=2 commands=2 history-commands=3
message n2>n1 append 57: delay=1174
job n2 persist 51: takes=135
message n2>n1 heartbeat 69: delay=756
message n1>n2 forward 45: delay=1326
job n1 persist 53: takes=1196
message n1>n2 append-reply 73: delay=2077
op c1 11: time=2719436 kind=put padding=73 patience=1835260 unique
dial n1>n3 37: after=54753
message n1>n2 forward 46: delay=3587
message n2>n1 heartbeat 70: delay=1783
message n2>n1 append 58: delay=1825
job n2 persist 52: takes=772
message n2>n1 heartbeat 71: twice second-after=11894 delay=1431
dial n2>n3 30: after=83021
message n1>n2 append-reply 74: delay=3584
job n1 persist 54: takes=1084
message n2>n1 append 59: delay=818
job n2 persist 53: takes=1401
message n1>n2 append-reply 75: delay=1471
op c3 9: time=2757211 kind=delete-topic padding=20 patience=1882260
job n1 persist 55: takes=454
message n1>n2 append-reply 76: delay=3026
message n2>n1 heartbeat 72: delay=1510
op c2 15: time=2765111 kind=put padding=90 at patience=332091
message n2>n1 heartbeat 73: delay=3114
message n1>n2 forward 47: delay=2236
message n2>n1 append 60: delay=2097
job n2 persist 54: takes=271
job n2 spare 7: takes=763
job n2 add-spare 7: takes=40
op c1 12: time=2806352 kind=put key padding=94 at=2 again-after=26688
message n2>n1 append 61: delay=293
job n2 persist 55: takes=1052
message n2>n1 heartbeat 74: delay=2744
dial n1>n3 38: after=54192
job n1 persist 56: takes=454
message n1>n2 append-reply 77: delay=1912
job n1 spare 7: takes=245
job n1 add-spare 7: takes=966
job n1 persist 57: takes=1195
message n1>n2 append-reply 78: delay=3420
message n1>n2 append-reply 79: delay=1292
message n2>n1 heartbeat 75: delay=1598
op c2 16: time=2810750 kind=put padding=42 at patience=1097886 unique
message n2>n1 heartbeat 76: delay=3679
op 28: at=2 commands=2
op c3 10: time=2817104 kind=delete padding=105 at patience=1301064
message n2>n1 append 62: delay=592
job n2 persist 56: takes=358
dial n2>n3 31: after=52059
message n2>n1 append 63: delay=3055
job n2 persist 57: takes=267
message n2>n1 heartbeat 77: delay=2132
job n1 persist 58: takes=516
message n1>n2 append-reply 80: delay=807
dial n1>n3 39: after=98545
job n1 persist 59: takes=578
message n1>n2 append-reply 81: delay=2918
message n1>n2 append-reply 82: delay=3398
message n2>n1 heartbeat 78: delay=27
op c2 17: time=2843879 kind=delete padding=49 at patience=1896104 unique
try c1 8: at patience=620127
message n2>n1 append 64: delay=1414
job n2 persist 58: takes=1177
message n2>n1 heartbeat 79: delay=1868
op c3 11: time=2855598 kind=put padding=29 patience=2213363
message n2>n1 append 65: twice second-after=56698 delay=1510
job n2 persist 59: takes=262
job n1 persist 60: takes=1027
message n1>n2 append-reply 83: delay=2086
job n1 persist 61: takes=189
message n1>n2 append-reply 84: twice second-after=38795 delay=602
message n1>n2 forward 48: delay=659
message n2>n1 heartbeat 80: delay=3463
op c1 13: time=2878048 kind=put padding=34 patience=2141711 unique
dial n2>n3 32: after=46414
message n2>n1 heartbeat 81: twice second-after=22104 delay=1688
op c2 18: time=2876910 kind=cas padding=108 patience=1814741 unique
message n2>n1 append 66: delay=2394
job n2 persist 60: takes=612
message n2>n1 heartbeat 82: delay=350
message n1>n2 forward 49: delay=1083
job n1 persist 62: takes=850
message n1>n2 forward 50: delay=1364
message n1>n2 append-reply 85: twice second-after=28135 delay=2346
message n1>n2 append-reply 86: delay=258
message n2>n1 append 67: delay=3988
job n2 persist 61: takes=686
message n2>n1 append 68: delay=813
job n2 persist 62: takes=792
message n2>n1 heartbeat 83: delay=2131
op 29: at commands=2 kind=stream places repeated kind.1=once once=4 key=4 size=13 history-commands=2
  range=7 prefix=3 success=4 op=7 range.1=4 prefix.1=5 op.1=4 history-key failure op.2=2 leased
  lease=3 history-key.1=11 size.1=3 padding=50 range.3=5 prefix.2=2 success.1=2 op.3=7 range.4=8
  history-key.2=4 in-the-past.1 op.4=3 leased.1 lease.1=3 history-key.3=56 size.2=2 padding.1=18
  range.5=7 prefix.3=2 in-the-past.2
message n2>n1 append 69: delay=21
job n2 persist 63: takes=352
message n2>n1 append 70: delay=620
message n2>n1 append 71: delay=401
message n2>n1 append 72: delay=3853
job n2 persist 64: takes=838
job n1 persist 63: takes=967
message n1>n2 append-reply 87: delay=1421
job n1 persist 64: takes=369
op c3 12: time=2910088 kind=put padding=109 at patience=833167 unique
message n1>n2 append-reply 88: delay=2468
job n1 persist 65: takes=743
dial n2>n3 33: after=46393
message n2>n1 append 73: delay=2436
job n2 persist 65: takes=1451
message n1>n2 append-reply 89: delay=3467
message n1>n2 append-reply 90: delay=1482
job n1 persist 66: takes=662
message n1>n2 append-reply 91: twice second-after=41831 delay=771
message n2>n1 heartbeat 84: delay=3553
job n1 persist 67: takes=1050
message n1>n2 append-reply 92: delay=3414
message n2>n1 heartbeat 85: delay=3223
message n2>n1 heartbeat 86: twice second-after=33310 delay=840
job n1 persist 68: takes=1316
message n2>n1 heartbeat 87: delay=1741
message n2>n1 heartbeat 88: delay=1558
message n1>n2 append-reply 93: delay=298
job n1 spare 8: takes=259
job n1 add-spare 8: takes=934
op c2 19: time=2942608 kind=delete padding=62 patience=2003904 unique
dial n1>n3 40: after=86354
op c1 14: time=2945155 kind=put padding=85 at=2 again-after=138203
message n2>n1 heartbeat 89: delay=2851
message n1>n2 append-reply 94: delay=570
message n2>n1 heartbeat 90: delay=3849
op c3 13: time=2996386 kind=barrier key at patience=1542529
message n1>n2 forward 51: delay=1115
job n1 pin 3: takes=395
job n1 build 15: takes=394
job n1 checkpoint 5: takes=1973
job n1 build 16: takes=265
job n1 build 17: takes=264
job n1 build 18: takes=678
job n1 build 19: takes=56
job n1 writeback 10: takes=1473
job n1 writeback 11: takes=1635
job n1 writeback 12: takes=1220
message n2>n1 append 74: delay=2910
job n2 persist 66: takes=1236
job n2 spare 8: takes=877
job n2 add-spare 8: takes=444
dial n2>n3 34: after=64216
message n1>n2 append-reply 95: delay=698
job n1 persist 69: takes=1381
message n1>n2 append-reply 96: delay=702
job n1 checkpoint 6: takes=1709
message n2>n1 heartbeat 91: delay=124
message n2>n1 heartbeat 92: delay=1292
message n1>n2 append-reply 97: twice second-after=24552 delay=2743
job n1 compact 3: takes=247
op c2 20: time=3055493 kind=put key padding=61 at=2 again-after=162955
try c4 6: at patience=1618135 unique
message n2>n1 append 75: delay=1156
job n2 persist 67: takes=180
message n2>n1 heartbeat 93: delay=339
op 30: at=2 history-commands=2
job n1 persist 70: takes=654
message n1>n2 append-reply 98: delay=4014
message n1>n2 append-reply 99: twice second-after=21416 delay=340
dial n1>n3 41: after=59512
message n2>n1 heartbeat 94: delay=808
op c3 14: time=3052350 kind=put key padding=23 patience=868775 unique
op c4 13: time=3050971 kind=put key padding=59 patience=1952306
message n2>n1 heartbeat 95: delay=2554
dial n2>n3 35: after=25321
message n1>n2 append-reply 100: delay=998
job n2 watermark 6: takes=861
dial n2>n3 36: after=33053
message n1>n2 forward 52: delay=1223
message n1>n2 forward 53: delay=93
job n1 watermark 6: takes=332
message n2>n1 append 76: delay=3488
job n2 persist 68: takes=914
message n2>n1 append 77: delay=1574
job n2 persist 69: takes=918
message n2>n1 heartbeat 96: delay=1413
dial n1>n3 42: after=49362
job n1 persist 71: takes=125
message n1>n2 append-reply 101: delay=1596
job n1 persist 72: takes=1184
message n1>n2 append-reply 102: delay=2266
dial n2>n3 37: after=39056
message n1>n2 append-reply 103: delay=3800
try c1 9: patience=2123820 unique
message n1>n2 forward 54: delay=2158
message n2>n1 heartbeat 97: delay=670
message n2>n1 heartbeat 98: delay=892
message n2>n1 append 78: twice second-after=56111 delay=542
job n2 persist 70: takes=699
op c4 14: time=3112020 kind=put padding=47 at=2 again-after=37592
op c3 15: time=3108253 kind=create-topic padding=72 patience=2272414
op 31: commands kind=alter retains ms=2 limits record-bytes=2 gives owned history-commands=3
  history-kind=put history-key size=13 history-kind.1=trim range=8 history-key.1=43 success=2 op=3
  history-key.2=48 size.1=13 failure=5 op.1=3 history-key.3=79 size.2=13 op.2=9 range.1=4 prefix=4
  range.2=7 prefix.1=3 linearizable.1
message n1>n2 forward 55: delay=2574
message n1>n2 forward 56: delay=2394
message n1>n2 forward 57: delay=628
message n1>n2 forward 58: delay=2707
message n1>n2 read-index 15: delay=1597
job n1 persist 73: takes=1160
message n1>n2 append-reply 104: delay=2701
message n1>n2 forward 59: delay=1129
message n2>n1 read-index 16: delay=3087
message n2>n1 append 79: delay=2038
job n2 persist 71: takes=1360
message n2>n1 append 80: delay=122
message n2>n1 append 81: delay=960
message n2>n1 append 82: delay=1591
job n2 persist 72: takes=1166
dial n2>n3 38: after=45020
message n2>n1 heartbeat 99: delay=1304
message n2>n1 append 83: delay=2051
job n2 persist 73: takes=1203
message n2>n1 heartbeat 100: delay=2421
dial n1>n3 43: after=97922
job n1 persist 74: takes=1400
message n1>n2 append-reply 105: delay=2396
job n1 persist 75: takes=955
message n1>n2 append-reply 106: delay=3660
op c1 15: time=3144100 kind=put key padding=108 at patience=412198
job n1 persist 76: takes=1498
message n1>n2 append-reply 107: delay=974
message n1>n2 append-reply 108: delay=3810
message n2>n1 heartbeat 101: twice second-after=2132 delay=1285
message n2>n1 heartbeat 102: delay=358
message n2>n1 append 84: delay=1073
job n2 persist 74: takes=844
message n2>n1 heartbeat 103: delay=375
try c4 7: patience=1090824 unique
message n1>n2 forward 60: delay=1754
job n1 persist 77: takes=811
message n1>n2 append-reply 109: delay=1938
op c3 16: time=3185107 kind=delete padding=35 at=2 again-after=70031
message n1>n2 append-reply 110: delay=3701
message n2>n1 append 85: twice second-after=64930 delay=1591
job n2 persist 75: takes=1306
dial n2>n3 39: after=60414
message n2>n1 heartbeat 104: twice second-after=22858 delay=3398
op c1 16: time=3177078 kind=put key padding=19 at patience=1072880 unique
message n2>n1 heartbeat 105: delay=936
job n1 persist 78: takes=868
message n1>n2 append-reply 111: delay=2364
message n2>n1 append 86: delay=588
job n2 persist 76: takes=1171
message n1>n2 append-reply 112: delay=3532
message n2>n1 heartbeat 106: twice second-after=54380 delay=235
job n1 persist 79: takes=1276
message n1>n2 append-reply 113: delay=1301
job n1 spare 9: takes=188
job n1 add-spare 9: takes=188
op c4 15: time=3261651 kind=put padding=19 at=2 again-after=91308
message n2>n1 heartbeat 107: twice second-after=26044 delay=2877
op c1 17: time=3352876 kind=cas key padding=36 again-after=18408
op 32: commands kind=alter creates limits record-bytes with-schema size=5 padding=25
  history-commands=3 history-kind=trim range=2 history-key=34 success=6 op=9 range.1=3
  history-key.1=36 op.1=4 range.2 history-key.2=6 op.2=9 range.3=5 prefix=5 failure=6 op.3=5
  range.4=8 history-key.3=84 op.4=8 range.5=3 history-key.4=20 op.5 history-key.5=18 size.1=4
  padding.1=75 history-kind.2=trim range.6=3 history-key.6=47 linearizable.1
message n1>n2 forward 61: delay=487
message n1>n2 forward 62: delay=2802
message n1>n2 forward 63: delay=534
message n1>n2 forward 64: delay=2716
message n1>n2 read-index 16: delay=57
change 33: wish=remove
message n2>n1 append 87: delay=2165
job n2 persist 77: takes=1409
job n2 spare 9: takes=86
job n2 add-spare 9: takes=499
message n2>n1 read-index 17: delay=3071
message n2>n1 append 88: delay=816
job n2 persist 78: takes=1418
job n1 persist 80: takes=1484
message n2>n1 append 89: delay=1759
job n2 persist 79: takes=1362
message n2>n1 append 90: delay=3396
message n2>n1 append 91: delay=2058
message n1>n2 append-reply 114: delay=237
job n2 persist 80: takes=1188
try c2 6: at=2 again-after=39292
message n2>n1 heartbeat 108: delay=2730
dial n1>n3 44: after=72585
job n1 persist 81: takes=561
message n1>n2 append-reply 115: delay=2689
job n2 persist 81: takes=1485
dial n2>n3 40: after=31607
job n1 persist 82: takes=388
message n1>n2 append-reply 116: delay=1679
dial n2>n1 7: after=4563
job n1 persist 83: takes=557
job n1 persist 84: takes=355
dial n2>n3 41: after=78525
try c3 7: at patience=1829970
job n2 persist 82: takes=1211
op c3 17: time=3296040 kind=barrier at=2 again-after=39215
try c2 7: at=2 again-after=108566
op 33: at history-commands history-kind=expire history-key=20
job n2 persist 83: takes=1413
dial n2>n3 42: after=65098
try c3 8: again-after=21817
job n2 watermark 7: takes=1466
try c4 8: at=2 again-after=33889
try c3 9: at=2 again-after=31455
try c2 8: again-after=45928
try c1 10: again-after=29631
try c4 9: again-after=22180
try c3 10: at=2 again-after=65054
dial n2>n3 43: after=30991
op 34: at=2 commands=2
try c1 11: at=2 again-after=110739
try c4 10: at=2 again-after=31027
try c2 9: at patience=2379372
job n2 persist 84: takes=1381
op c2 21: time=3449983 kind=delete-topic key padding=33 at=2 again-after=28315
dial n2>n3 44: after=36043
try c4 11: at=2 again-after=37530
try c3 11: again-after=158951
job n2 watermark 8: takes=187
dial n2>n3 45: after=35808
try c4 12: at=2 again-after=19047
try c2 10: again-after=36106
try c4 13: at patience=2329761 unique
job n2 persist 85: takes=200
op c4 16: time=3516766 kind=put key padding=6 again-after=44574
op 35: at history-commands=2 history-kind=trim history-kind.1=grant range=3 history-key=91
job n2 persist 86: takes=701
job n2 persist 87: takes=258
job n2 spare 10: takes=1049
dial n2>n3 46: after=98223
job n2 add-spare 10: takes=1050
try c1 12: again-after=94131
try c2 11: at patience=539371 unique
job n2 persist 88: takes=340
op c2 22: time=3522947 kind=barrier at=2 again-after=23563
try c2 12: at=2 again-after=95847
try c4 14: at patience=1094929 unique
job n2 persist 89: takes=893
op c4 17: time=3638366 kind=cas padding=13 again-after=60252
dial n2>n3 47: after=73260
op 36: at commands=2 operations.1 operation=4 size=13 repeated kind.1=stream creates at.1=5
  repeated.1 history-commands=2 history-kind=revoke checked history-kind.1=put leased history-key=46
  size.1=5 padding=42 range=9 history-key.1=74 history-key.2=52 in-the-past linearizable.1
job n2 persist 90: takes=457
job n2 persist 91: takes=414
try c1 13: at=2 again-after=26114
try c3 12: at=2 again-after=35472
try c1 14: again-after=65386
try c2 13: at=2 again-after=49703
try c3 13: again-after=31872
job n2 watermark 9: takes=255
dial n2>n3 48: after=29290
try c3 14: at patience=348345
op c3 18: time=3834963 kind=put key padding=62 at patience=2351895
try c2 14: at patience=928450
op c2 23: time=3706475 kind=put padding=87 at patience=1160272 unique
try c1 15: again-after=99487
try c4 15: at=2 again-after=49484
op 37: commands=2 history-commands=2
dial n2>n3 49: after=62238
job n2 persist 92: takes=1317
op c2 24: time=3725998 kind=barrier at=2 again-after=38947
try c4 16: at=2 again-after=38989
job n2 watermark 10: takes=272
dial n2>n3 50: after=45277
try c2 15: again-after=39347
try c4 17: at patience=933137
job n2 persist 93: takes=1427
op c4 18: time=3820617 kind=delete-topic padding=31 at patience=757800 unique
try c1 16: at patience=1443022
job n2 persist 94: takes=509
op c1 18: time=3819983 kind=cas key padding=61 at=2 patience=514062 unique
op 38: at commands=2 kind=stream creates at.1=8 kind.1=stream deed=12 repeated.1 history-commands=3
  history-kind=put history-key=78 size=6 padding=72 range=3 history-key.1=33 success=5 op=9
  range.1=6 prefix=4 op.1=8 range.2=2 history-key.2=18 failure=4 op.2=2 history-key.3=33 size.1=7
  padding.1=118 op.3 history-key.4=46 size.2=12 history-kind.2=put history-key.6=76
job n2 persist 95: takes=776
change 39: wish=join machine
job n2 persist 96: takes=894
job n2 checkpoint 2: takes=501
job n2 writeback 3: takes=285
boot n3 forming 0: seed=8390967658187408354
job n3 spare 0: takes=46
job n3 add-spare 0: takes=1126
job n2 writeback 4: takes=155
job n2 writeback 5: takes=1913
job n3 spare 1: takes=350
job n3 add-spare 1: takes=1070
try c2 16: at=2
job n2 writeback 6: takes=1422
job n2 writeback 7: takes=1587
job n2 writeback 8: takes=967
job n2 persist 97: takes=203
job n2 spare 11: takes=953
op c4 19: time=3840702 kind=put key padding=13 again-after=96975
job n2 add-spare 11: takes=540
job n2 persist 98: takes=111
op c3 19: time=3843038 kind=cas padding=76 again-after=26118
message n2>n3 heartbeat 0: delay=2460
message n3>n2 read-index 0: delay=2860
message n3>n2 forward 0: delay=2822
message n3>n2 read-index 1: delay=2569
job n3 persist 0: takes=139
message n3>n2 append-reply 0: delay=2752
try c3 15: at patience=2437034
job n2 persist 99: takes=308
op c3 20: time=3875799 kind=cas padding=7 again-after=25014
job n2 persist 100: takes=1382
message n2>n3 read-index 0: delay=447
message n2>n3 read-index 1: delay=1574
message n2>n3 heartbeat 1: delay=3418
message n3>n2 append-reply 1: delay=2920
op 39: at range history-key=6 in-the-past linearizable.1
message n2>n3 heartbeat 2: delay=4004
job n2 fetch 0: takes=125
message n2>n3 append 0: delay=2535
job n2 fetch 1: takes=174
message n2>n3 append 1: delay=3151
job n2 fetch 2: takes=88
message n2>n3 append 2: delay=2105
job n2 fetch 3: takes=204
try c3 16: at patience=1565966 unique
job n2 persist 101: takes=257
aim n2 log-read 4: fault=disk-full for=398112 variant=21
message n2>n3 append 3: delay=1233
job n2 fetch 4: takes=249
message n2>n3 append 4: delay=682
job n2 fetch 5: takes=138
op c3 21: time=3940091 kind=create-topic padding at patience=1536658 unique
message n2>n3 append 5: delay=3178
job n2 fetch 6: takes=44
message n2>n3 append 6: delay=214
job n2 fetch 7: takes=219
message n2>n3 append 7: delay=411
job n2 fetch 8: takes=49
message n2>n3 append 8: delay=3329
job n2 fetch 9: takes=158
message n2>n3 append 9: twice second-after=51031 delay=2635
job n2 fetch 10: takes=22
message n2>n3 append 10: delay=3830
job n2 fetch 11: takes=241
message n2>n3 append 11: delay=3864
job n3 watermark 0: takes=991
job n3 persist 1: takes=851
message n3>n2 append-reply 2: delay=442
message n3>n2 append-reply 3: delay=2623
job n3 persist 2: takes=126
message n3>n2 append-reply 4: twice second-after=42236 delay=428
job n3 pin 0: takes=659
job n3 persist 3: takes=1272
job n3 build 0: takes=703
job n3 checkpoint 0: takes=3968
job n3 build 1: takes=775
message n3>n2 append-reply 5: delay=3171
job n3 persist 4: takes=737
job n3 build 2: takes=333
message n3>n2 append-reply 6: delay=2192
job n3 build 3: takes=304
job n3 build 4: takes=999
job n3 writeback 0: takes=1815
job n3 writeback 1: takes=807
job n3 writeback 2: takes=621
job n2 fetch 12: takes=218
message n2>n3 append 12: delay=2047
job n2 fetch 13: takes=183
message n2>n3 append 13: delay=3418
job n2 fetch 14: takes=73
message n2>n3 append 14: delay=2270
job n2 fetch 15: takes=44
message n2>n3 append 15: delay=2005
job n2 fetch 16: takes=219
message n2>n3 append 16: delay=543
job n2 fetch 17: takes=102
message n2>n3 append 17: delay=1885
job n2 fetch 18: takes=220
message n2>n3 append 18: delay=1724
job n2 fetch 19: takes=148
message n2>n3 append 19: delay=1399
job n2 fetch 20: takes=47
message n2>n3 append 20: delay=2638
job n2 fetch 21: takes=197
message n2>n3 append 21: delay=1721
job n2 fetch 22: takes=181
message n2>n3 append 22: delay=1875
job n2 fetch 23: takes=177
message n2>n3 append 23: twice second-after=3518 delay=2155
try c4 18: at=2 patience=866391 unique
message n3>n2 forward 1: delay=3421
job n3 persist 5: takes=1317
message n3>n2 append-reply 7: delay=3103
job n3 compact 0: takes=111
job n3 persist 6: takes=811
job n2 persist 102: takes=1488
message n3>n2 append-reply 8: delay=2236
job n3 persist 7: takes=943
message n3>n2 append-reply 9: twice second-after=39727 delay=1808
job n3 persist 8: takes=1323
op c3 22: time=3960394 kind=cas padding=26 at=2 patience=2402663
message n3>n2 append-reply 10: delay=3158
message n2>n3 heartbeat 3: delay=2488
job n2 persist 103: takes=942
job n3 pin 1: takes=586
job n2 fetch 24: takes=229
job n3 build 5: takes=197
job n3 checkpoint 1: takes=3853
message n2>n3 append 24: delay=877
job n2 fetch 25: takes=146
message n2>n3 append 25: delay=2049
job n3 build 6: takes=1146
job n2 fetch 26: takes=77
message n2>n3 append 26: delay=198
job n2 fetch 27: takes=189
message n2>n3 append 27: delay=2052
job n2 fetch 28: takes=204
message n2>n3 append 28: delay=1804
job n2 fetch 29: takes=222
message n2>n3 append 29: delay=1923
job n2 fetch 30: takes=31
message n2>n3 append 30: delay=2029
job n2 fetch 31: takes=69
message n2>n3 append 31: delay=2902
job n3 build 7: takes=424
job n3 build 8: takes=995
job n3 build 9: takes=768
job n2 fetch 32: takes=83
message n2>n3 append 32: twice second-after=31711 delay=2896
job n2 fetch 33: takes=79
message n2>n3 append 33: delay=3975
job n2 fetch 34: takes=144
message n2>n3 append 34: delay=642
job n2 fetch 35: takes=137
message n2>n3 append 35: delay=2511
job n3 writeback 3: takes=137
job n3 writeback 4: takes=30
job n3 writeback 5: takes=1168
job n3 writeback 6: takes=1634
message n3>n2 forward 2: delay=448
message n3>n2 append-reply 11: twice second-after=57081 delay=1556
message n3>n2 append-reply 12: delay=2659
job n3 persist 9: takes=1141
message n3>n2 append-reply 13: delay=2915
job n3 compact 1: takes=1030
job n3 spare 2: takes=876
job n3 add-spare 2: takes=1180
job n3 persist 10: takes=266
message n3>n2 append-reply 14: delay=630
job n3 persist 11: takes=1124
message n3>n2 append-reply 15: twice second-after=15269 delay=2504
job n3 persist 12: takes=1420
job n2 persist 104: takes=849
message n3>n2 append-reply 16: delay=970
job n3 persist 13: takes=669
message n3>n2 append-reply 17: delay=2183
job n2 fetch 36: takes=168
message n2>n3 append 36: delay=1367
job n2 fetch 37: takes=73
message n2>n3 append 37: delay=3011
job n2 fetch 38: takes=101
message n2>n3 append 38: delay=417
job n2 fetch 39: takes=45
message n2>n3 append 39: twice second-after=45555 delay=2929
message n2>n3 append 40: delay=3400
message n2>n3 append 41: delay=3805
message n2>n3 append 42: delay=3861
message n2>n3 append 43: delay=460
message n2>n3 append 44: delay=3603
message n2>n3 append 45: delay=2358
message n2>n3 append 46: twice second-after=69546 delay=1861
message n2>n3 append 47: delay=2121
job n3 persist 14: takes=279
message n3>n2 append-reply 18: delay=3723
job n3 persist 15: takes=1417
message n3>n2 append-reply 19: delay=2287
job n3 persist 16: takes=484
message n3>n2 append-reply 20: delay=35
job n3 pin 2: takes=1061
job n3 build 10: takes=343
job n3 checkpoint 2: takes=2902
job n3 build 11: takes=961
job n3 persist 17: takes=793
job n3 build 12: takes=187
message n3>n2 append-reply 21: delay=1963
job n3 persist 18: takes=680
job n3 build 13: takes=308
job n3 build 14: takes=48
message n3>n2 append-reply 22: delay=2356
job n3 writeback 7: takes=545
message n3>n2 append-reply 23: delay=510
job n3 writeback 8: takes=199
job n3 writeback 9: takes=1849
job n3 writeback 10: takes=1733
op 40: commands history-commands
message n2>n3 heartbeat 4: delay=606
message n2>n3 append 48: delay=2691
message n2>n3 append 49: delay=3214
message n2>n3 append 50: delay=146
message n2>n3 append 51: delay=2860
message n2>n3 append 52: delay=3579
message n2>n3 append 53: delay=2893
message n2>n3 append 54: delay=632
message n2>n3 append 55: delay=3919
message n2>n3 append 56: delay=2382
message n2>n3 append 57: delay=1568
message n2>n3 append 58: twice second-after=60800 delay=1744
message n2>n3 append 59: twice second-after=30690 delay=237
message n3>n2 append-reply 24: delay=69
job n3 persist 19: takes=449
message n3>n2 append-reply 25: delay=3447
job n3 compact 2: takes=281
job n3 persist 20: takes=592
message n3>n2 append-reply 26: delay=3931
job n3 persist 21: takes=1173
message n3>n2 append-reply 27: delay=778
job n3 persist 22: takes=1099
job n3 spare 3: takes=497
message n3>n2 append-reply 28: delay=3596
job n3 add-spare 3: takes=1064
op c2 25: time=4019534 kind=create-topic padding=57 at=2 patience=1912054 unique
message n3>n2 forward 3: delay=3461
op c1 19: time=4028067 kind=delete-topic key padding=37 again-after=33108
op c4 20: time=4048421 kind=put padding=98 again-after=47191
op c3 23: time=4058307 kind=cas padding=48 at=2 patience=2110054 unique
job n3 persist 23: takes=303
message n3>n2 append-reply 29: twice second-after=63571 delay=3681
job n2 watermark 11: takes=1056
job n3 pin 3: takes=563
job n3 build 15: takes=1110
job n3 checkpoint 3: takes=5188
job n3 build 16: takes=690
job n3 build 17: takes=263
job n3 build 18: takes=195
job n3 build 19: takes=733
job n3 writeback 11: takes=74
job n3 writeback 12: takes=1708 slow stalls=145995
message n3>n2 append-reply 30: delay=3549
message n2>n3 append 60: delay=571
job n2 persist 105: takes=1334
message n2>n3 heartbeat 5: delay=2513
job n3 persist 24: takes=999
message n3>n2 append-reply 31: delay=3403
op c2 26: time=4046316 kind=barrier key at patience=695974
op c2 27: time=4108895 kind=put key padding=41 at patience=1482142
message n3>n2 append-reply 32: delay=3717
message n2>n3 heartbeat 6: twice second-after=15749 delay=1092
message n3>n2 forward 4: delay=2078
message n3>n2 append-reply 33: delay=1337
try c1 17: at=2 patience=1806545
message n3>n2 forward 5: delay=3498
message n3>n2 append-reply 34: delay=642
job n3 checkpoint 4: takes=1188
message n2>n3 append 61: delay=1031
job n2 persist 106: takes=886
message n2>n3 heartbeat 7: twice second-after=42819 delay=3393
message n2>n3 append 62: twice second-after=32725 delay=386
job n2 persist 107: takes=299
message n2>n3 heartbeat 8: twice second-after=56936 delay=3827
message n3>n2 append-reply 35: delay=2061
message n3>n2 append-reply 36: delay=2958
job n3 persist 25: takes=340
message n3>n2 append-reply 37: delay=2657
op c3 24: time=4103348 kind=cas padding=98 at=2 patience=1041363 unique
job n3 persist 26: takes=860
message n3>n2 append-reply 38: delay=1902
op c1 20: time=4098120 kind=delete-topic key padding=110 at=2 patience=1216694 unique
try c4 19: at patience=2447192 unique
message n2>n3 append 63: delay=1103
job n2 persist 108: takes=730
message n2>n3 heartbeat 9: delay=576
job n2 spare 12: takes=341
op c4 21: time=4118293 kind=cas padding=8 at patience=1829078
message n3>n2 forward 6: delay=707
op 41: at history-key=60 in-the-past
message n2>n3 heartbeat 10: delay=341
message n3>n2 forward 7: delay=1454
job n3 persist 27: takes=92
message n3>n2 append-reply 39: delay=2443
message n2>n3 append 64: delay=2098
job n2 persist 109: takes=461
message n2>n3 append 65: delay=1785
message n2>n3 heartbeat 11: twice second-after=24750 delay=709
job n2 persist 110: takes=102
message n2>n3 heartbeat 12: delay=3749
op c2 28: time=4123172 kind=put key padding=74 at patience=1799114
message n3>n2 append-reply 40: delay=1719
message n3>n2 append-reply 41: delay=2804
job n3 persist 28: takes=1185
op c1 21: time=4138051 kind=put padding=92 again-after=32875
message n3>n2 append-reply 42: delay=1160
job n3 persist 29: takes=383
message n3>n2 append-reply 43: delay=216
reply c2 30: gives-up
op c2 29: time=4136595 kind=put key padding=36 at=2 patience=2485338
try c4 20: at patience=2202121
message n3>n2 forward 8: delay=920
try c3 17: at=2 patience=947926
message n3>n2 forward 9: delay=858
job n3 checkpoint 5: takes=910
try c4 21: at patience=2131418 unique
reply c4 23: gives-up
op c4 22: time=4148293 kind=delete-topic padding=42 at=2 patience=415208 unique
message n3>n2 forward 10: delay=3587
message n2>n3 heartbeat 13: delay=374
reply c2 31: gives-up
op c2 30: time=4163813 kind=put key padding=47 at patience=2028456 unique
job n2 watermark 12: takes=152
message n3>n2 append-reply 44: delay=2056
message n2>n3 append 66: delay=3753
job n2 persist 111: takes=427
message n2>n3 heartbeat 14: delay=2575
job n3 checkpoint 6: takes=5992
reply c2 32: gives-up
op c2 31: time=4172081 kind=put padding=105 at=2 patience=1436112 unique
try c1 18: at patience=947613 unique
reply c1 22: again-after=35772
job n3 watermark 1: takes=654
message n3>n2 forward 11: delay=764
try c3 18: again-after=85243
job n3 persist 30: takes=368
op c4 23: time=4175007 kind=put key padding=82 again-after=44921
message n3>n2 append-reply 45: delay=139
job n3 writeback 13: takes=1575
job n3 writeback 14: takes=1409
reply c2 33: again-after=390155
job n3 checkpoint 7: takes=2742
op 42: at=2 key=3 history-commands range=5 prefix success=2 op=6 range.1=9 history-key=19
  history-key.1=37 success.1 leased lease=3 history-key.2=69 size=10 padding=28 history-key.3=95
  size.1=2 padding.1=49 failure.1=4 op.3=9 range.2=7 prefix.1 op.4=6 history-key.4=72 success.2=4
  op.5=6 range.4=2 history-key.5=91 success.3=3 failure.2=5 op.6=9 range.5=2 history-key.6=71
  leased.2 history-key.7=96 size.2=12 op.8=4 range.6=6 prefix.2=3 op.9=9 range.7=6 range.8=2
  history-key.8=78
message n3>n2 forward 12: delay=3669
job n3 compact 3: takes=313
message n2>n3 heartbeat 15: delay=30
try c1 19: again-after=155673
message n3>n2 append-reply 46: delay=3325
job n2 watermark 13: takes=739
try c4 22: at=2 patience=2255543
message n3>n2 forward 13: delay=1040
job n3 watermark 2: takes=817
reply c4 25: again-after=56950
message n2>n3 heartbeat 16: delay=3629
try c3 19: at patience=1618101
message n3>n2 append-reply 47: delay=3291
try c3 20: at patience=439658 unique
reply c3 29: gives-up
op c3 25: time=4278023 kind=delete-topic key padding=116 at patience=2037492
reply c3 30: again-after=45075
try c4 23: at patience=1247231
reply c4 26: gives-up
op c4 24: time=4297276 kind=create-topic padding=113 at patience=1875447 unique
reply c4 27: again-after=51395
op 43: at=2 commands kind=stream deed=8 history-commands history-kind=grant range=6 prefix=3
message n3>n2 forward 14: delay=3780
message n3>n2 forward 15: delay=1034
message n2>n3 heartbeat 17: delay=1487
message n3>n2 append-reply 48: delay=720
try c3 21: again-after=89819
try c4 24: at patience=982761
reply c4 28: gives-up
op c4 25: time=4348671 kind=cas key padding=91 at patience=1499757 unique
reply c4 29: gives-up
op c4 26: time=4348671 kind=put padding=10 at=2 patience=1893814 unique
message n3>n2 forward 16: delay=39
message n2>n3 heartbeat 18: delay=1740
message n3>n2 append-reply 49: delay=2369
try c1 20: again-after=19454
reply c4 30: again-after=58927
try c1 21: at=2 patience=329027 unique
message n3>n2 forward 17: delay=876
op 44: at=2 commands kind=stream deed=3 size=12 history-commands history-kind=put leased lease
  history-key=91 size.1=2 padding=16 range=6 prefix=2 in-the-past
message n3>n2 forward 18: delay=3190
message n3>n2 forward 19: delay=3740
message n2>n3 heartbeat 19: delay=1680
reply c1 23: again-after=16348
message n3>n2 append-reply 50: delay=390
try c3 22: at=2 patience=2377015 unique
message n3>n2 forward 20: delay=983
try c1 22: at=2 patience=1542826
message n3>n2 forward 21: delay=3861
try c4 25: again-after=22068
reply c3 31: again-after=57300
reply c1 24: gives-up
op c1 22: time=4475937 kind=put padding=17 again-after=37872
try c4 26: again-after=73950
message n2>n3 heartbeat 20: delay=3382
message n3>n2 append-reply 51: delay=656
try c3 23: at patience=698070 unique
reply c3 32: again-after=31427
op 45: at commands kind=stream key range=3 history-key=94 in-the-past
message n2>n3 heartbeat 21: delay=3672
message n3>n2 append-reply 52: twice second-after=47003 delay=8
try c1 23: at patience=1490617
reply c1 25: again-after=248300
try c3 24: at patience=1213210 unique
reply c3 33: again-after=48736
try c4 27: again-after=46304
message n2>n3 heartbeat 22: twice second-after=12006 delay=2619
message n3>n2 append-reply 53: delay=763
try c4 28: at=2 patience=1155687
message n3>n2 forward 22: delay=998
try c3 25: at patience=994418
reply c3 34: again-after=30989
message n3>n2 append-reply 54: delay=2127
try c2 17: at patience=733829 unique
reply c2 34: gives-up
op c2 32: time=4630351 kind=delete padding=20 at patience=1425303 unique
reply c4 31: gives-up
op c4 27: time=4595296 kind=put key padding=22 at=2 patience=2134907
message n3>n2 forward 23: delay=684
op 46: history-commands
message n2>n3 heartbeat 23: delay=2907
try c3 26: at patience=2449263 unique
reply c3 35: again-after=16224
message n3>n2 append-reply 55: delay=70
reply c4 32: again-after=102514
try c3 27: at patience=1302282 unique
reply c3 36: again-after=47763
reply c2 35: again-after=217668
message n2>n3 heartbeat 24: twice second-after=16053 delay=3520
message n3>n2 append-reply 56: twice second-after=7816 delay=527
try c3 28: again-after=19715
message n3>n2 append-reply 57: delay=2260
try c3 29: again-after=42243
op 47: at commands=2 kind=place creates ms=2 repeated kind.1=stream deed=13 linearizable range=9
  history-key=55 history-key.1=77
message n2>n3 heartbeat 25: delay=1589
message n3>n2 append-reply 58: delay=184
try c4 29: at=2 patience=2431517
message n3>n2 forward 24: delay=1810
try c3 30: at patience=1322551 unique
reply c3 37: again-after=209444
reply c4 33: gives-up
op c4 28: time=4745543 kind=put key padding=90 again-after=38826
message n2>n3 heartbeat 26: delay=3172
try c1 24: at=2 patience=1261831 unique
message n3>n2 forward 25: delay=2009
message n3>n2 append-reply 59: delay=1138
reply c1 26: gives-up
op c1 23: time=4820609 kind=put padding=96 at patience=1620204
try c4 30: again-after=97587
op 48: at commands=2 kind=alter retains limits record-bytes repeated kind.1=stream deed=10
  repeated.1 linearizable range history-key=36
message n2>n3 heartbeat 27: delay=3754
message n3>n2 append-reply 60: delay=70
reply c1 27: again-after=42374
try c2 18: at=2 patience=2125897
message n3>n2 forward 26: delay=3839
message n2>n3 heartbeat 28: delay=3662
try c1 25: again-after=14565
message n3>n2 append-reply 61: delay=2695
reply c2 36: gives-up
op c2 33: time=4882792 kind=put key padding=2 again-after=18544
try c1 26: at=2 patience=2232514
message n3>n2 forward 27: delay=2642
try c4 31: at=2 patience=360395 unique
message n3>n2 forward 28: delay=4002
reply c1 28: again-after=51509
op 49: commands history-commands=2
message n2>n3 heartbeat 29: delay=3455
try c2 19: at=2 patience=459332
message n3>n2 forward 29: delay=499
reply c4 34: again-after=47299
message n3>n2 append-reply 62: delay=2467
reply c2 37: again-after=46178
try c3 31: at patience=937848 unique
reply c3 38: again-after=117054
message n2>n3 heartbeat 30: delay=3161
try c1 27: at patience=1563651
reply c1 29: again-after=20970
try c4 32: at=2 patience=1479515 unique
message n3>n2 forward 30: delay=2763
message n3>n2 append-reply 63: delay=1361
try c2 20: at=2 patience=1284561 unique
message n3>n2 forward 31: delay=791
try c1 28: at=2 patience=576448 unique
message n3>n2 forward 32: delay=2419
reply c2 38: again-after=54576
try c4 33: at patience=1952653 unique
reply c1 30: again-after=76294
op 50: at=2 commands=2 kind=stream deed=8 kind.1=stream deed.1=14 repeated.1 linearizable
  history-commands=3 history-kind=grant lease=2 history-kind.1=trim history-kind.2=put leased
  lease.1=2 history-key=52 range=4 linearizable.1
message n3>n2 forward 33: delay=3036
message n3>n2 forward 34: delay=1185
message n3>n2 read-index 2: delay=1196
message n3>n2 forward 35: delay=513
message n3>n2 forward 36: delay=2613
message n3>n2 forward 37: delay=2746
message n3>n2 read-index 3: delay=245
message n2>n3 heartbeat 31: delay=1485
try c4 34: at patience=1912351 unique
message n2>n3 read-index 2: delay=2805
message n2>n3 read-index 3: delay=3787
message n3>n2 append-reply 64: delay=2466
try c4 35: at patience=1827027
try c4 36: again-after=30510
try c2 21: at patience=434016
reply c2 39: gives-up
op c2 34: time=5101857 kind=put key padding=86 again-after=60457
message n2>n3 heartbeat 32: delay=2075
try c3 32: at patience=382139
message n3>n2 append-reply 65: delay=3696
try c4 37: again-after=35252
try c3 33: at=2 patience=1408112 unique
message n3>n2 forward 38: delay=597
try c1 29: at patience=2034710
reply c1 31: gives-up
op c1 24: time=5090286 kind=cas padding=89 at patience=1604250 unique
reply c1 32: again-after=24398
job n2 compact 0: takes=1110
job n2 spare 13: takes=567
job n2 add-spare 12: takes=898
op 51: commands history-commands=2
message n2>n3 heartbeat 33: delay=1028
try c4 38: at=2 patience=688232 unique
message n3>n2 forward 39: delay=889
try c3 34: at patience=1692717
message n2>n3 append 67: delay=4018
job n2 persist 112: takes=755
message n2>n3 heartbeat 34: delay=3170
op c3 26: time=5107284 kind=barrier at patience=306796 unique
op c3 27: time=5107284 kind=create-topic key padding=18 at=2 patience=388479
message n3>n2 forward 40: delay=3394
message n3>n2 append-reply 66: delay=168
message n2>n3 append 68: delay=2487
job n2 persist 113: takes=869
message n2>n3 heartbeat 35: delay=94
try c1 30: again-after=80006
job n3 persist 31: takes=1222
message n3>n2 append-reply 67: delay=1474
job n3 spare 4: takes=1025
job n3 add-spare 4: takes=402
message n2>n3 append 69: delay=3043
job n2 persist 114: takes=1262
message n2>n3 heartbeat 36: delay=3992
job n3 persist 32: takes=214
op c4 29: time=5125495 kind=put key padding=102 again-after=28912
message n3>n2 append-reply 68: delay=825
job n3 persist 33: takes=750
message n3>n2 append-reply 69: delay=474
op c3 28: time=5135363 kind=delete key padding=11 again-after=35169
message n2>n3 heartbeat 37: delay=1080
try c4 39: at=2 patience=467094
message n3>n2 forward 41: delay=387
message n3>n2 append-reply 70: delay=2172
try c2 22: again-after=30910
message n2>n3 append 70: delay=3358
job n2 persist 115: takes=996
message n2>n3 heartbeat 38: twice second-after=60226 delay=2460
try c3 35: at=2 patience=715939 unique
message n3>n2 forward 42: delay=2379
job n3 persist 34: takes=1131
op c4 30: time=5177575 kind=create-topic key padding=23 at=2 patience=1139573 unique
message n3>n2 forward 43: delay=1933
message n3>n2 append-reply 71: delay=2783
message n2>n3 append 71: delay=2108
job n2 persist 116: takes=1448
message n2>n3 heartbeat 39: delay=1507
message n2>n3 append 72: delay=887
job n2 persist 117: takes=619
message n2>n3 heartbeat 40: delay=856
try c2 23: again-after=34401
job n3 persist 35: takes=240
message n3>n2 append-reply 72: delay=3004
try c1 31: at=2 patience=1796192
message n3>n2 forward 44: delay=3275
op c3 29: time=5195311 kind=put padding=53 at=2 patience=2417681
message n3>n2 forward 45: delay=3334
job n3 persist 36: takes=1322
op 52: commands=2
message n2>n3 heartbeat 41: delay=2326
op c4 31: time=5257311 kind=create-topic key padding=28 at patience=462546
message n3>n2 append-reply 73: delay=1321
message n2>n3 append 73: delay=3061
job n2 persist 118: takes=755
message n2>n3 append 74: delay=911
message n2>n3 heartbeat 42: delay=2931
job n2 persist 119: takes=1473
job n2 spare 14: takes=1122
message n2>n3 heartbeat 43: delay=557
job n2 add-spare 13: takes=308
message n3>n2 append-reply 74: delay=509
job n3 persist 37: takes=408
message n3>n2 append-reply 75: twice second-after=24515 delay=3468
job n3 persist 38: takes=1408
op c1 25: time=5225321 kind=barrier at=2 patience=1967763
op c3 30: time=5230493 kind=cas key padding=50 at=2 patience=1544526 unique
message n3>n2 append-reply 76: delay=3945
message n3>n2 read-index 4: delay=2081
try c2 24: at patience=1613395 unique
message n2>n3 append 75: twice second-after=651 delay=235
job n2 persist 120: takes=556
message n2>n3 heartbeat 44: delay=3482
op c2 35: time=5228194 kind=cas padding=106 at=2 patience=1176671 unique
message n3>n2 forward 46: delay=3101
message n3>n2 forward 47: delay=3123
message n2>n3 read-index 4: delay=420
job n3 persist 39: takes=845
message n3>n2 append-reply 77: delay=2637
message n2>n3 append 76: delay=3148
job n2 persist 121: takes=917
message n2>n3 heartbeat 45: delay=3188
message n2>n3 append 77: delay=3688
job n2 persist 122: takes=234
message n2>n3 heartbeat 46: delay=2459
op c1 26: time=5327521 kind=put key padding=37 at=2 patience=765842 unique
message n2>n3 heartbeat 47: delay=1448
job n3 persist 40: takes=750
message n3>n2 append-reply 78: delay=968
op c2 36: time=5254687 kind=put padding=103 at=2 patience=582175 unique
message n3>n2 forward 48: delay=3321
job n3 persist 41: takes=1352
op c3 31: time=5285645 kind=put padding=111 again-after=40668
message n2>n3 append 78: delay=3394
job n2 persist 123: takes=1195
message n3>n2 append-reply 79: delay=897
message n2>n3 heartbeat 48: twice second-after=72044 delay=2013
op c4 32: time=5275056 kind=barrier key at=2 patience=890606
message n3>n2 append-reply 80: delay=1228
message n2>n3 append 79: delay=793
job n2 persist 124: takes=1175
message n2>n3 heartbeat 49: delay=3586
job n3 persist 42: takes=1269
message n3>n2 append-reply 81: delay=1972
message n3>n2 read-index 5: delay=1195
job n3 persist 43: takes=1102
message n3>n2 append-reply 82: delay=1421
job n3 spare 5: takes=65
job n3 add-spare 5: takes=671
op c2 37: time=5282187 kind=barrier at patience=2087305 unique
op c2 38: time=5282187 kind=create-topic padding=90 at=2 patience=1027577 unique
message n3>n2 forward 49: delay=1339
message n2>n3 read-index 5: delay=1557
message n2>n3 append 80: delay=3836
job n2 persist 125: takes=1408
message n2>n3 heartbeat 50: delay=362
op c4 33: time=5303477 kind=barrier key at=2 patience=1970479 unique
op 53: commands=2 history-commands=2
message n2>n3 heartbeat 51: delay=2105
message n3>n2 read-index 6: delay=1662
job n3 persist 44: takes=1373
op c2 39: time=5382880 kind=put key padding=89 again-after=32813
message n3>n2 append-reply 83: delay=3763
job n3 pin 4: takes=557
job n3 build 20: takes=969
job n3 checkpoint 8: takes=2155
job n3 build 21: takes=631
job n3 build 22: takes=718
job n3 writeback 15: takes=1560
job n3 build 23: takes=382
job n3 build 24: takes=1186
message n3>n2 append-reply 84: delay=1267
job n3 writeback 16: takes=590
job n3 writeback 17: takes=1596
message n2>n3 read-index 6: twice second-after=50253 delay=3256
try c3 36: at=2 patience=1273263
message n3>n2 forward 50: delay=3309
message n3>n2 forward 51: delay=3811
op c4 34: time=5339520 kind=create-topic padding=115 at patience=764702 unique
job n3 checkpoint 9: takes=4341
message n2>n3 append 81: delay=2795
job n2 persist 126: takes=1469
message n2>n3 append 82: delay=1790
job n3 compact 4: takes=378
message n2>n3 heartbeat 52: delay=3623
job n2 persist 127: takes=1470
message n2>n3 append 83: delay=714
message n2>n3 heartbeat 53: twice second-after=53737 delay=3675
job n2 persist 128: takes=862
op c4 35: time=5358015 kind=put key padding=86 again-after=29468
message n2>n3 heartbeat 54: delay=503
message n2>n3 heartbeat 55: twice second-after=67109 delay=3488
job n3 persist 45: takes=1468
message n3>n2 append-reply 85: delay=1423
job n3 persist 46: takes=1469
op c3 32: time=5354017 kind=put key padding=107 at=2 patience=735001
message n3>n2 forward 52: delay=1404
message n3>n2 append-reply 86: delay=416
job n3 persist 47: takes=314
message n3>n2 append-reply 87: delay=2893
op c1 27: time=5434115 kind=delete padding=5 at patience=2047985 unique
message n3>n2 append-reply 88: delay=2730
message n2>n3 append 84: delay=1980
job n2 persist 129: takes=203
message n2>n3 heartbeat 56: delay=2858
job n3 persist 48: takes=795
message n3>n2 append-reply 89: delay=811
op c3 33: time=5490377 kind=cas key padding=60 at=2 patience=2339494 unique
op 54: at=2 history-commands history-kind=put leased history-key=19 size=7 padding=64 range=5
  prefix=2 in-the-past
message n3>n2 forward 53: delay=969
message n2>n3 heartbeat 57: delay=3990
message n2>n3 append 85: delay=3795
job n2 persist 130: takes=444
message n2>n3 heartbeat 58: twice second-after=18996 delay=3200
job n2 spare 15: takes=780
job n2 add-spare 14: takes=855
message n3>n2 append-reply 90: delay=3627
try c2 25: at=2 patience=2104754 unique
message n3>n2 forward 54: delay=2668
job n3 persist 49: takes=1187
message n3>n2 append-reply 91: delay=2079
message n3>n2 append-reply 92: delay=313
message n2>n3 append 86: delay=2943
job n2 persist 131: takes=886
message n2>n3 heartbeat 59: delay=406
message n2>n3 append 87: delay=2230
job n2 persist 132: takes=533
message n2>n3 heartbeat 60: twice second-after=36634 delay=1542
op c1 28: time=5443120 kind=delete key padding=104 at patience=2038612 unique
job n3 persist 50: takes=1392
op c2 40: time=5577127 kind=delete padding=46 at=2 patience=378386 unique
message n3>n2 append-reply 93: delay=2044
message n2>n3 append 88: delay=2700
job n2 persist 133: takes=777
message n2>n3 heartbeat 61: delay=1815
op c1 29: time=5451876 kind=put key padding=99 at=2 patience=2084865
job n3 persist 51: takes=142
message n3>n2 append-reply 94: delay=3365
message n2>n3 heartbeat 62: delay=2811
message n3>n2 forward 55: delay=3685
job n3 persist 52: takes=716
message n3>n2 append-reply 95: delay=836
message n3>n2 append-reply 96: delay=3109
message n2>n3 append 89: delay=3754
job n2 persist 134: takes=1324
message n2>n3 heartbeat 63: delay=1865
job n3 persist 53: takes=1001
op c1 30: time=5491079 kind=cas padding=50 again-after=17859
message n3>n2 append-reply 97: delay=2936
message n3>n2 forward 56: delay=2471
op 55: at=2 commands=2 kind=stream deed=14 kind.1=report history-commands range=7 success=4 op
  history-key=92 size=10 padding=77 op.1 history-key.1=61 size.1=2 padding.1=105 failure=3 range.1=9
  history-key.2=65 history-key.3=20 in-the-past linearizable.1
message n3>n2 forward 57: delay=3403
message n3>n2 forward 58: delay=2709
message n3>n2 forward 59: delay=1252
message n3>n2 read-index 7: delay=1177
message n2>n3 heartbeat 64: delay=3653
message n2>n3 append 90: delay=2947
job n2 persist 135: takes=605
message n2>n3 heartbeat 65: delay=3311
try c1 32: again-after=26826
message n2>n3 read-index 7: delay=1659
message n2>n3 append 91: delay=2024
job n2 persist 136: takes=272
message n2>n3 append 92: delay=1504
message n2>n3 append 93: delay=2561
message n2>n3 heartbeat 66: twice second-after=19578 delay=3247
job n2 persist 137: takes=765
message n3>n2 append-reply 98: delay=3469
message n2>n3 heartbeat 67: delay=729
job n3 persist 54: takes=1395
op c3 34: time=5530986 kind=put key padding=3 at=2 patience=560264
message n3>n2 append-reply 99: delay=3404
job n3 persist 55: takes=1444
message n3>n2 append-reply 100: delay=2123
job n3 persist 56: takes=1127
job n3 spare 6: takes=377
message n3>n2 append-reply 101: delay=1493
job n3 add-spare 6: takes=693
message n3>n2 forward 60: delay=3117
try c1 33: at patience=1329817 unique
message n2>n3 append 94: delay=3375
job n2 persist 138: takes=208
message n2>n3 heartbeat 68: delay=1624
op c1 31: time=5547439 kind=put padding=105 at patience=436796
message n2>n3 append 95: delay=899
job n2 persist 139: takes=868
message n2>n3 heartbeat 69: delay=2471
message n2>n3 append 96: delay=4003
job n2 persist 140: takes=1250
message n2>n3 heartbeat 70: twice second-after=13758 delay=695
op c1 32: time=5567567 kind=cas key at=2 patience=938858
job n3 persist 57: takes=876
message n3>n2 append-reply 102: delay=710
message n2>n3 heartbeat 71: delay=2476
job n3 persist 58: takes=809
message n3>n2 append-reply 103: delay=1076
op c3 35: time=5585699 kind=put key padding=7 at patience=1661823 unique
job n3 persist 59: takes=1061
message n3>n2 append-reply 104: delay=1262
message n3>n2 append-reply 105: twice second-after=13384 delay=1515
message n3>n2 forward 61: delay=2683
message n3>n2 forward 62: delay=56
message n2>n3 append 97: twice second-after=58044 delay=454
job n2 persist 141: takes=1333
message n2>n3 heartbeat 72: delay=3962
message n2>n3 append 98: delay=2500
job n2 persist 142: takes=308
message n2>n3 heartbeat 73: delay=2223
job n2 spare 16: takes=1047
op c3 36: time=5603146 kind=put key padding=8 again-after=66681
message n2>n3 append 99: delay=1697
job n2 persist 143: takes=359
message n2>n3 heartbeat 74: delay=2817
job n2 add-spare 15: takes=642
job n3 persist 60: takes=769
message n3>n2 append-reply 106: delay=522
op c1 33: time=5614989 kind=cas padding=60 again-after=63135
job n3 persist 61: takes=312
message n3>n2 append-reply 107: delay=552
job n3 persist 62: takes=1424
message n3>n2 append-reply 108: delay=3407
op c2 41: time=5620334 kind=put key padding=22 at=2 patience=1270178 unique
op 56: at commands kind=link linearizable range=4 prefix in-the-past
message n2>n3 append 100: delay=1287
job n2 persist 144: takes=519
message n2>n3 heartbeat 75: delay=623
message n2>n3 heartbeat 76: delay=955
message n3>n2 append-reply 109: delay=3220
job n3 persist 63: takes=918
message n3>n2 append-reply 110: delay=1660
message n3>n2 forward 63: delay=45
message n2>n3 append 101: delay=1460
job n2 persist 145: takes=253
message n2>n3 heartbeat 77: delay=1612
job n3 persist 64: takes=856
op c2 42: time=5665973 kind=put padding=118 at=2 patience=1907818 unique
message n3>n2 append-reply 111: delay=1169
job n3 pin 5: takes=693
job n3 build 25: takes=320
job n3 checkpoint 10: takes=3840
job n3 build 26: takes=32
job n3 build 27: takes=873
job n3 build 28: takes=324
job n3 build 29: takes=829
job n3 writeback 18: takes=687
job n3 writeback 19: takes=500
message n3>n2 append-reply 112: twice second-after=61288 delay=680
job n3 writeback 20: takes=1034
job n3 writeback 21: takes=1720
message n2>n3 heartbeat 78: delay=3669
message n3>n2 append-reply 113: delay=353
message n3>n2 forward 64: delay=90
job n3 checkpoint 11: takes=4760
message n2>n3 append 102: delay=1911
job n2 persist 146: takes=987
message n2>n3 heartbeat 79: delay=2440
try c1 34: at=2 patience=1599329 unique
message n3>n2 forward 65: delay=3542
job n3 compact 5: takes=176
job n3 persist 65: takes=835
message n3>n2 append-reply 114: delay=3550
op c2 43: time=5698585 kind=put padding=86 at patience=633893
message n2>n3 append 103: delay=2107
job n2 persist 147: takes=1306
message n2>n3 heartbeat 80: delay=2127
message n2>n3 append 104: delay=3237
job n2 persist 148: takes=1494
op 57: at=2 commands kind=stream deed=2 size=9 padding=86 linearizable history-commands=2 range
  history-key=26 success op leased lease history-key.1=30 size.1=13 failure op.1=9 history-key.2=36
  history-key.3=11 op.2=6 range.3=4 prefix=2 op.3=3 leased.1 history-key.4=62 size.2=13 failure.1
  op.4=4 range.4=9 history-key.5=25 history-key.6 failure.2=2 op.5 leased.2 history-key.7=44
  range.5=5 prefix.1=4 linearizable.1
message n3>n2 forward 66: delay=3653
message n3>n2 read-index 8: delay=1062
message n3>n2 forward 67: delay=2352
message n3>n2 forward 68: delay=520
message n3>n2 read-index 9: delay=567
message n2>n3 heartbeat 81: delay=752
message n2>n3 heartbeat 82: delay=1307
op c2 44: time=5728593 kind=put key padding=88 again-after=43484
job n3 persist 66: takes=119
message n3>n2 append-reply 115: twice second-after=74568 delay=2181
op c1 34: time=5732250 kind=barrier at patience=1607744 unique
message n3>n2 append-reply 116: delay=100
message n2>n3 read-index 8: delay=2070
message n2>n3 read-index 9: twice second-after=45071 delay=1275
job n3 persist 67: takes=1479
message n3>n2 append-reply 117: delay=1103
job n3 spare 7: takes=426
message n2>n3 append 105: delay=317
job n2 persist 149: takes=988
message n2>n3 append 106: delay=3832
message n2>n3 append 107: delay=1112
job n3 add-spare 7: takes=1011
message n2>n3 heartbeat 83: delay=806
job n2 persist 150: takes=403
message n2>n3 heartbeat 84: delay=2141
job n3 persist 68: takes=819
message n3>n2 append-reply 118: delay=387
job n3 persist 69: takes=1018
message n3>n2 append-reply 119: delay=475
job n3 persist 70: takes=302
message n3>n2 append-reply 120: delay=2635
op c1 35: time=5744373 kind=cas padding=15 at=2 patience=1588414 unique
message n3>n2 forward 69: delay=1097
message n2>n3 heartbeat 85: delay=3777
message n2>n3 append 108: delay=3011
job n2 persist 151: takes=925
message n2>n3 heartbeat 86: delay=1907
message n3>n2 append-reply 121: delay=2315
job n3 persist 71: takes=608
op c1 36: time=5839737 kind=barrier key again-after=77920
message n3>n2 append-reply 122: delay=2192
try c2 26: at=2 patience=2129554
message n3>n2 forward 70: delay=930
message n2>n3 append 109: twice second-after=8823 delay=2229
job n2 persist 152: takes=404
message n2>n3 heartbeat 87: twice second-after=41857 delay=315
job n3 persist 72: takes=1350
op c2 45: time=5803138 kind=barrier at=2 patience=321599
message n3>n2 append-reply 123: delay=2446
op 58: at=2 commands=2 key operations=2 operation=4 size=8 padding=36 key.2=2 operation.1=5 size.1=2
  padding.1=8 operations.1=3 key.3=3 operation.3=7 size.2=7 padding.2=113 key.5=3 operation.4=7
  size.3=10 padding.3=43 kind.1=schema size.4=6 padding.4=77 key.6 linearizable history-commands=2
  range=6 prefix=2 success=3 op=3 history-key=23 size.5=4 padding.5=72 range.1=6 prefix.1=4
  success.1=5 op.1=2 history-key.1=69 size.6=8 padding.6=95 op.2=3 size.7=2 padding.7=63 failure.1=3
  range.2=2 history-key.3=98
message n3>n2 forward 71: delay=870
message n3>n2 forward 72: delay=3225
message n3>n2 read-index 10: delay=2337
message n3>n2 forward 73: delay=1245
message n3>n2 forward 74: delay=1372
message n2>n3 heartbeat 88: twice second-after=75049 delay=3401
message n3>n2 append-reply 124: delay=3933
message n3>n2 read-index 11: twice second-after=50033 delay=3319
message n2>n3 append 110: delay=1329
job n2 persist 153: takes=973
message n2>n3 heartbeat 89: delay=1896
message n2>n3 read-index 10: delay=1699
message n2>n3 append 111: delay=2651
job n2 persist 154: takes=343
message n2>n3 append 112: delay=1993
message n2>n3 append 113: delay=3187
message n3>n2 append-reply 125: delay=1665
message n2>n3 heartbeat 90: delay=2005
job n2 persist 155: takes=218
job n2 spare 17: takes=682
message n2>n3 heartbeat 91: delay=3715
job n2 add-spare 16: takes=1026
message n2>n3 read-index 11: delay=3743
job n3 persist 73: takes=1487
message n3>n2 append-reply 126: delay=2532
job n3 persist 74: takes=798
message n3>n2 append-reply 127: delay=580
job n3 persist 75: takes=107
message n3>n2 append-reply 128: delay=1288
op c2 46: time=5832152 kind=barrier key again-after=229343
message n2>n3 heartbeat 92: delay=3383
message n2>n3 read-index 12: delay=1289
message n3>n2 append-reply 129: delay=1790
job n2 watermark 14: takes=1489
message n3>n2 append-reply 130: delay=3608
op 59: at=2 commands kind=stream deed events=2 size=6 padding=106 size.1=5 padding.1=77 linearizable
  history-commands=2 history-kind=put history-key=47 size.2=7 padding.2=33 range=2 history-key.1=64
  success=3 failure op=6 range.1=2 history-key.2=59 success.1=3 failure.1 op.1 history-key.3=55
  size.3=6 padding.3=69 range.2=8 history-key.4=21
message n3>n2 forward 75: delay=1690
message n3>n2 read-index 12: delay=239
message n3>n2 forward 76: delay=679
message n3>n2 forward 77: delay=1712
change 60: wish=everybody machine
message n2>n3 heartbeat 93: delay=915
message n2>n3 read-index 13: delay=3626
message n3>n2 append-reply 131: twice second-after=43265 delay=2618
message n2>n3 append 114: delay=29
job n2 persist 156: takes=477
message n2>n3 append 115: delay=1158
message n2>n3 append 116: delay=2019
message n2>n3 heartbeat 94: twice second-after=61984 delay=1928
job n2 persist 157: takes=1132
message n2>n3 heartbeat 95: delay=1274
try c1 35: at patience=1436712 unique
op c1 37: time=5931456 kind=create-topic padding=4 again-after=31422
boot n1 1: member=12252419401630961569 seed=14544534017820127766
dial n1>n2 7: after=1882
dial n1>n3 45: after=4999
job n3 persist 76: takes=186
message n3>n2 append-reply 132: delay=2567
dial n1>n2 8: after=90862
job n3 persist 77: takes=893
message n3>n2 append-reply 133: delay=2938
job n3 persist 78: takes=436
message n3>n2 append-reply 134: delay=2228
job n3 spare 8: takes=989
job n3 add-spare 8: takes=276
dial n1>n3 46: after=70788
nemesis 119: kind=stall node=2 disk=2834066
message n2>n3 heartbeat 96: delay=396
message n3>n2 append-reply 135: delay=241
try c1 36: at patience=1061504
message n2>n3 append 117: delay=1903
job n2 persist 158: takes=225
message n2>n3 heartbeat 97: delay=450
op c1 38: time=5991071 kind=put key padding=14 at patience=2486530
message n2>n3 append 118: delay=497
job n2 persist 159: takes=667
message n2>n3 heartbeat 98: delay=2713
op c1 39: time=6027151 kind=cas padding=23 patience=2137290
job n3 persist 79: takes=186
dial n1>n3 47: after=65049
op 60: at key history-commands=2 history-kind=expire lease=3 range history-key=63 success=5 op=7
  history-key.1=70 in-the-past op.1=8 range.2=5 prefix=5 in-the-past.1 failure=4 op.2=9 range.3=3
  history-key.2=82 op.3 leased history-key.3=88 size=13
message n2>n3 append 119: delay=1280
job n2 persist 160: takes=1442
message n2>n3 append 120: delay=1615
message n2>n3 append 121: twice second-after=52533 delay=3747
message n2>n3 heartbeat 99: delay=573
message n2>n3 heartbeat 100: twice second-after=21061 delay=2363
job n2 persist 161: takes=216
message n2>n3 heartbeat 101: delay=2731
message n3>n2 append-reply 136: delay=2247
boot n1 forming 1: seed=9122170851488459463
dial n1>n2 9: after=2763
dial n1>n3 48: after=4999
job n1 spare 10: takes=918
dial n1>n2 10: after=73859
job n1 add-spare 10: takes=170
message n3>n2 append-reply 137: delay=1876
job n3 persist 80: takes=797
job n1 spare 11: takes=951
job n1 add-spare 11: takes=1158
job n1 persist 85: takes=146
message n3>n2 append-reply 138: delay=520
message n2>n3 heartbeat 102: delay=2067
message n2>n1 heartbeat 109: delay=2186
job n2 watermark 15: takes=1285
try c2 27: at patience=876401
op c2 47: time=6432998 kind=put key padding=78 patience=807708 unique
message n3>n2 append-reply 139: delay=2837
message n1>n2 forward 65: delay=1730
message n1>n2 forward 66: delay=2617
message n1>n2 forward 67: delay=3869
message n1>n2 append-reply 117: delay=2119
message n3>n2 append-reply 140: delay=1378
message n2>n3 append 122: delay=269
job n2 persist 162: takes=991
message n2>n1 heartbeat 110: delay=3301
message n2>n3 append 123: delay=2178
message n2>n3 heartbeat 103: delay=959
job n2 persist 163: takes=485
message n2>n3 heartbeat 104: delay=4024
message n2>n3 append 124: delay=2464
job n2 persist 164: takes=428
message n2>n3 heartbeat 105: delay=508
job n2 spare 18: takes=548
job n2 add-spare 17: takes=1120
job n3 persist 81: takes=610
message n1>n2 append-reply 118: delay=2141
job n2 fetch 40: takes=74
message n2>n1 append 92: delay=1636
job n2 fetch 41: takes=14
message n2>n1 append 93: delay=3621
job n2 fetch 42: takes=34
message n2>n1 append 94: delay=2196
job n2 fetch 43: takes=147
message n2>n1 append 95: delay=4024
job n2 fetch 44: takes=96
message n2>n1 append 96: delay=1988
job n2 fetch 45: takes=177
message n2>n1 append 97: delay=3563
job n2 fetch 46: takes=146
message n2>n1 append 98: twice second-after=53745 delay=2422
job n2 fetch 47: takes=144
message n2>n1 append 99: delay=258
job n2 fetch 48: takes=221
message n2>n1 append 100: delay=1361
job n2 fetch 49: takes=225
message n2>n1 append 101: delay=868
job n2 fetch 50: takes=241
message n2>n1 append 102: delay=196
job n2 fetch 51: takes=62
message n2>n1 append 103: delay=221
op 61: at commands=2 kind=stream deed=9 kind.1=session history-commands history-kind=trim range
  history-key=90 in-the-past linearizable.1
message n2>n3 append 125: delay=3361
job n2 persist 165: takes=262
message n2>n3 append 126: delay=3718
message n2>n3 append 127: delay=3611
message n2>n3 append 128: delay=486
message n2>n3 heartbeat 106: delay=812
message n2>n1 heartbeat 111: delay=2445
job n2 persist 166: takes=846
message n3>n2 append-reply 141: delay=1179
job n3 persist 82: takes=508
job n3 pin 6: takes=99
dial n1>n3 49: after=4999
job n1 persist 86: takes=676
message n1>n2 append-reply 119: delay=2969
message n3>n2 append-reply 142: delay=655
job n1 persist 87: takes=722
message n1>n2 append-reply 120: delay=1918
message n1>n2 append-reply 121: delay=3730
job n1 persist 88: takes=1198
message n1>n2 append-reply 122: delay=1394
job n1 pin 4: takes=447
job n1 build 20: takes=812
job n1 checkpoint 7: takes=5987
job n1 build 21: takes=432
job n1 build 22: takes=1117
job n1 build 23: takes=197
job n1 build 24: takes=697
job n1 writeback 13: takes=1417
job n1 writeback 14: takes=1242
job n1 writeback 15: takes=452
job n2 fetch 52: takes=125
message n2>n1 append 104: delay=1105
job n1 writeback 16: takes=335
message n3>n2 append-reply 143: delay=1531
job n3 persist 83: takes=724
job n2 fetch 53: takes=184
message n2>n1 append 105: delay=3476
job n2 fetch 54: takes=170
job n3 build 30: takes=912
job n3 checkpoint 12: takes=4394 stalls=126980
message n2>n1 append 106: delay=1994
job n2 fetch 55: takes=244
message n2>n1 append 107: delay=439
job n2 fetch 56: takes=240
job n1 pin 6: takes=405
job n1 build 30: takes=995
job n1 checkpoint 9: takes=3549
job n1 build 31: takes=85
job n1 build 32: takes=55
job n1 build 33: takes=277
job n1 build 34: takes=382
job n1 writeback 21: takes=1985
message n2>n1 append 128: delay=2513
job n1 writeback 22: takes=558
job n1 writeback 23: takes=1062
job n1 writeback 24: takes=724
job n2 fetch 77: takes=62
message n2>n1 append 129: twice second-after=38453 delay=679
job n2 fetch 78: takes=222
message n2>n1 append 130: delay=3992
job n2 fetch 79: takes=223
message n2>n1 append 131: delay=270
job n2 fetch 80: takes=189
message n2>n1 append 132: delay=1646
job n2 fetch 81: takes=224
message n2>n1 append 133: delay=3114
job n2 fetch 82: takes=197
message n2>n1 append 134: delay=550
job n2 fetch 83: takes=62
message n2>n1 append 135: delay=2370
job n2 fetch 84: takes=143
message n2>n1 append 136: delay=2315
job n2 fetch 85: takes=208
message n2>n1 append 137: delay=1830
job n2 fetch 86: takes=158
message n2>n1 append 138: delay=2532
job n2 fetch 87: takes=183
message n2>n1 append 139: delay=3081
job n1 persist 97: takes=1092
message n1>n2 append-reply 133: delay=3984
job n1 compact 6: takes=796
job n1 persist 98: takes=221
message n1>n2 append-reply 134: delay=3629
job n1 persist 99: takes=224
dial n1>n3 50: after=4999
message n1>n2 append-reply 135: delay=3675
job n1 persist 100: takes=278
message n1>n2 append-reply 136: delay=818
job n1 persist 101: takes=733
message n1>n2 append-reply 137: delay=3587
job n1 pin 7: takes=794
job n1 build 35: takes=1019
job n1 checkpoint 10: takes=1361
message n3>n2 append-reply 146: delay=1850
job n1 build 36: takes=553
job n1 writeback 25: takes=284
job n1 build 37: takes=862
job n1 writeback 26: takes=398
job n1 writeback 27: takes=266
job n1 writeback 28: takes=900
job n1 build 38: takes=137
job n1 build 39: takes=552
job n3 build 33: takes=1097
job n2 fetch 88: takes=173
message n2>n1 append 140: delay=133
job n2 fetch 89: takes=148
message n2>n1 append 141: delay=3805
job n2 fetch 90: takes=118
message n2>n1 append 142: delay=3400
job n2 fetch 91: takes=109
message n2>n3 heartbeat 108: delay=2755
message n2>n1 append 143: delay=1666
job n2 fetch 92: takes=39
message n2>n1 append 144: delay=3909
job n2 fetch 93: takes=239
message n2>n1 append 145: twice second-after=46490 delay=3367
message n2>n1 append 146: delay=1640
job n2 fetch 95: takes=52
message n2>n1 append 147: delay=883
job n2 fetch 96: takes=97
message n2>n1 append 148: delay=681
job n2 fetch 97: takes=159
message n2>n1 append 149: delay=4020
job n2 fetch 98: takes=166
message n2>n1 append 150: delay=3911
job n2 fetch 99: takes=43
message n2>n1 append 151: delay=1491
job n1 persist 102: takes=1056
op 62: at=2 linearizable history-commands=3 history-kind=compact history-kind.1=expire
  history-key=91 success=3 failure op=8 range.1=8 history-key.1=75 range.2=7
message n3>n2 read-index 13: delay=3664
message n3>n2 forward 78: delay=3304
message n3>n2 forward 79: delay=459
message n3>n2 forward 80: delay=1809
message n2>n3 heartbeat 109: delay=596
message n2>n1 heartbeat 113: delay=1222
message n1>n2 append-reply 138: delay=2274
job n1 compact 7: takes=600
job n1 persist 103: takes=1442
message n1>n2 append-reply 139: delay=2512
job n3 build 34: takes=1143
job n1 persist 104: takes=1040
message n1>n2 append-reply 140: delay=838
job n1 persist 105: takes=521
job n1 spare 13: takes=311
message n3>n2 append-reply 147: twice second-after=42272 delay=559
message n1>n2 append-reply 141: twice second-after=73639 delay=3831
job n1 add-spare 13: takes=833
message n1>n2 append-reply 142: delay=3394
job n1 persist 106: takes=295
message n1>n2 append-reply 143: twice second-after=74871 delay=283
job n2 fetch 100: takes=219
message n2>n1 append 152: delay=2860
message n2>n3 append 130: twice second-after=63881 delay=2038
job n2 persist 168: takes=726
message n2>n3 append 131: delay=1945
message n2>n3 append 132: delay=556
message n2>n3 read-index 14: delay=2227
job n2 persist 169: takes=217
message n1>n2 append-reply 144: twice second-after=39584 delay=3111
job n1 pin 8: takes=1113
job n2 fetch 101: takes=25
message n2>n1 append 153: delay=3103
job n1 build 40: takes=857
job n1 checkpoint 11: takes=956
job n2 fetch 102: takes=33
message n2>n1 append 154: delay=3632
job n1 build 41: takes=1012
job n1 writeback 29: takes=1556
job n1 build 42: takes=204
job n1 build 43: takes=1085
job n1 writeback 30: takes=678
job n1 build 44: takes=585
job n1 writeback 31: takes=567
job n1 writeback 32: takes=605
job n2 fetch 103: takes=159
message n2>n1 append 155: delay=102
job n2 fetch 104: takes=226
message n2>n1 append 156: delay=3502
job n2 fetch 105: takes=131
message n2>n1 append 157: delay=4000
job n2 fetch 106: takes=226
message n2>n1 append 158: delay=3233
job n2 fetch 107: takes=11
message n2>n1 append 159: delay=1276
job n2 fetch 108: takes=55
message n2>n1 append 160: delay=1430
job n2 fetch 109: takes=121
job n3 persist 85: takes=1297
message n2>n1 append 161: delay=2595
job n2 fetch 110: takes=43
message n2>n1 append 162: twice second-after=49541 delay=1018
job n2 fetch 111: takes=150
message n2>n1 append 163: twice second-after=67805 delay=895
job n1 persist 107: takes=644
message n1>n2 append-reply 145: delay=1707
job n1 compact 8: takes=320
job n1 persist 108: takes=655
message n1>n2 append-reply 146: twice second-after=4299 delay=906
job n1 persist 109: takes=1205
message n1>n2 append-reply 147: delay=141
job n1 persist 110: takes=1049
message n1>n2 append-reply 148: delay=3914
job n1 persist 111: takes=862
job n2 fetch 112: takes=143
message n2>n1 append 164: delay=727
message n1>n2 append-reply 149: delay=1369
job n1 persist 112: takes=1256
message n1>n2 append-reply 150: delay=2331
job n2 fetch 113: takes=212
message n2>n1 append 165: delay=3167
job n2 fetch 114: takes=183
message n2>n1 append 166: twice second-after=49141 delay=1693
message n3>n2 append-reply 148: twice second-after=7367 delay=644
job n3 persist 86: takes=810
job n1 persist 113: takes=789
message n1>n2 append-reply 151: delay=3631
message n2>n1 append 167: delay=3954
message n2>n1 append 168: delay=1611
message n3>n2 forward 81: delay=60
message n3>n2 forward 82: delay=1440
message n3>n2 forward 83: delay=1215
message n2>n3 heartbeat 110: delay=1511
message n2>n1 heartbeat 114: delay=439
message n2>n1 append 169: delay=3234
message n2>n1 append 170: twice second-after=884 delay=3529
message n2>n1 append 171: delay=243
message n2>n1 append 172: delay=1227
message n2>n1 append 173: delay=1781
message n2>n1 append 174: delay=3343
message n2>n1 append 175: twice second-after=40230 delay=3164
message n1>n2 append-reply 152: delay=3651
job n1 persist 114: takes=1032
message n2>n3 heartbeat 111: delay=1366
message n1>n2 append-reply 153: delay=2001
job n1 persist 115: takes=1219
job n3 writeback 22: takes=1646
message n1>n2 append-reply 154: delay=3279
message n1>n2 append-reply 155: delay=226
message n3>n2 append-reply 149: delay=1852
message n1>n2 append-reply 156: delay=1798
message n2>n1 append 176: delay=3920
job n1 pin 9: takes=323
job n1 build 45: takes=372
job n1 checkpoint 12: takes=830
job n1 persist 116: takes=85
message n1>n2 append-reply 157: delay=3358
job n1 persist 117: takes=328
job n1 spare 14: takes=852
job n1 build 46: takes=1136
message n1>n2 append-reply 158: delay=3106
job n1 writeback 33: takes=937
job n1 add-spare 14: takes=932
job n1 build 47: takes=68
job n1 build 48: takes=215
job n1 writeback 34: takes=816
job n1 build 49: takes=388
job n1 persist 118: takes=493
message n1>n2 append-reply 159: delay=5
job n1 writeback 35: takes=1377
message n3>n2 append-reply 150: delay=2341
job n1 writeback 36: takes=1145 slow stalls=53877
message n2>n1 append 177: twice second-after=2879 delay=3983
message n2>n1 append 178: delay=1415
message n2>n1 append 179: delay=1154
job n1 persist 119: takes=716
message n1>n2 append-reply 160: delay=3826
job n1 compact 9: takes=592
message n2>n3 heartbeat 112: delay=3674
job n3 writeback 23: takes=1642
job n1 persist 120: takes=1004
message n1>n2 append-reply 161: delay=1124
message n1>n2 append-reply 162: delay=2865
job n1 persist 121: takes=378
message n1>n2 append-reply 163: delay=2487
message n1>n2 append-reply 164: delay=3024
message n1>n2 append-reply 165: delay=1072
job n1 pin 10: takes=657
job n1 build 50: takes=1008
job n1 checkpoint 13: takes=3702
message n3>n2 append-reply 151: delay=2187
job n1 build 51: takes=43
job n1 build 52: takes=721
job n1 build 53: takes=232
job n1 build 54: takes=569
job n1 writeback 37: takes=295
job n1 writeback 38: takes=1851
job n1 writeback 39: takes=162
message n2>n1 append 180: delay=3427
message n2>n1 append 181: delay=833
message n2>n1 append 182: delay=1630
message n2>n1 append 183: delay=3715
message n2>n1 append 184: delay=2404
message n2>n1 append 185: delay=2169
message n2>n1 append 186: delay=3393
op 63: at=2 commands kind=stream deed=2 events=2 size=8 padding=86 size.1=13 key=4 history-commands
  history-kind=put history-key=75 size.2=2 padding.1=36 range=9 history-key.1=70 history-key.2=98
  in-the-past
message n3>n2 forward 84: delay=2652
message n3>n2 forward 85: delay=2673
message n2>n3 heartbeat 113: delay=1238
message n2>n1 heartbeat 115: delay=53
job n3 writeback 24: takes=447
message n1>n2 append-reply 166: delay=3419
message n1>n2 append-reply 167: delay=3865
message n1>n2 append-reply 168: delay=237
job n1 checkpoint 14: takes=4968
job n1 persist 122: takes=866
message n1>n2 append-reply 169: delay=1639
message n1>n2 append-reply 170: delay=3515
job n1 persist 123: takes=365
message n1>n2 append-reply 171: delay=3431
message n3>n2 append-reply 152: delay=408
message n2>n3 append 133: delay=2103
message n2>n1 append 187: delay=1590
job n2 persist 170: takes=219
message n2>n3 append 134: twice second-after=42247 delay=2498
message n2>n1 append 188: delay=1294
job n2 persist 171: takes=658
op c3 37: time=6319828 kind=put key padding=5
op c4 36: time=6320545 kind=delete padding=5
op c1 40: time=6350007 kind=create-topic key padding=85 at=2 patience=1535073
job n1 compact 10: takes=71
message n1>n2 forward 68: delay=257
message n1>n2 forward 69: delay=411
job n3 writeback 25: takes=1312
job n1 persist 124: takes=598
message n1>n2 append-reply 172: delay=648
job n1 persist 125: takes=83
message n1>n2 append-reply 173: delay=444
message n2>n3 append 135: delay=2503
message n2>n1 append 189: delay=2342
job n2 persist 172: takes=1369
message n2>n3 append 136: delay=802
message n2>n1 append 190: delay=2132
job n2 persist 173: takes=1306
job n2 spare 19: takes=1077
job n2 add-spare 18: takes=1173
job n3 persist 87: takes=199
job n1 persist 126: takes=1181
message n1>n2 append-reply 174: delay=3247
job n1 persist 127: takes=1169
message n1>n2 append-reply 175: delay=1397
message n3>n2 forward 86: delay=1493
message n3>n2 forward 87: delay=2828
message n3>n2 forward 88: delay=2117
message n2>n3 heartbeat 114: delay=534
message n2>n1 heartbeat 116: delay=109
message n3>n2 append-reply 153: delay=670
job n3 persist 88: takes=1039
message n1>n2 append-reply 176: delay=28
message n3>n2 append-reply 154: delay=2936
message n2>n3 append 137: delay=1478
message n2>n1 append 191: delay=1625
job n2 persist 174: takes=1154
message n3>n2 append-reply 155: delay=2103
message n2>n3 heartbeat 115: delay=3728
message n2>n1 heartbeat 117: delay=1279
message n1>n2 forward 70: delay=3387
job n1 persist 128: takes=590
message n1>n2 append-reply 177: delay=3155
job n1 spare 15: takes=869
job n1 add-spare 15: takes=771
message n3>n2 append-reply 156: delay=661
job n3 compact 6: takes=690
job n3 spare 9: takes=765
message n2>n3 heartbeat 116: twice second-after=1450 delay=2597
message n2>n1 heartbeat 118: delay=3879
job n3 persist 89: takes=1199
op 64: history-commands history-kind=put leased lease history-key=70 size=3 padding=3
message n1>n2 forward 71: delay=2987
message n2>n3 append 138: delay=372
message n2>n1 append 192: delay=1830
job n2 persist 175: takes=1095
message n2>n3 heartbeat 117: delay=2420
message n2>n1 heartbeat 119: delay=2753
op c3 38: time=6401862 kind=put key padding=49
op c4 37: time=6401862 kind=put key padding=55 at patience=2084526
message n1>n2 forward 72: delay=2346
message n2>n3 append 139: delay=3483
message n2>n1 append 193: delay=3714
job n2 persist 176: takes=390
job n1 persist 129: takes=950
message n3>n2 append-reply 157: delay=234
message n1>n2 append-reply 178: delay=2733
message n1>n2 append-reply 179: twice second-after=43089 delay=1111
message n2>n3 append 140: delay=3841
message n2>n1 append 194: delay=3329
job n2 persist 177: takes=580
message n2>n3 append 141: delay=3633
message n2>n1 append 195: delay=253
job n2 persist 178: takes=692
job n1 persist 130: takes=788
message n1>n2 append-reply 180: delay=1759
message n3>n2 append-reply 158: delay=491
job n3 add-spare 9: takes=856
job n1 persist 131: takes=1189
message n1>n2 append-reply 181: twice second-after=28304 delay=3680
job n1 persist 132: takes=850
message n1>n2 append-reply 182: delay=2571
message n2>n3 heartbeat 118: delay=3293
message n2>n1 heartbeat 120: delay=2063
message n1>n2 forward 73: delay=1992
job n3 persist 90: takes=952
message n2>n3 append 142: delay=2895
message n2>n1 append 196: twice second-after=68852 delay=2945
job n2 persist 179: takes=1316
message n2>n3 heartbeat 119: delay=1577
message n2>n1 heartbeat 121: delay=1714
job n1 persist 133: takes=1199
message n1>n2 append-reply 183: delay=1501
message n3>n2 append-reply 159: delay=3803
message n1>n2 append-reply 184: delay=785
message n3>n2 append-reply 160: delay=1727
job n3 persist 91: takes=1216
op c1 41: time=6839159
message n1>n2 forward 74: delay=107
message n1>n2 forward 75: delay=831
message n2>n3 append 143: delay=1659
message n2>n1 append 197: delay=817
job n2 persist 180: takes=616
op c4 38: time=6474715 kind=barrier key
message n2>n3 heartbeat 120: delay=36
message n2>n1 heartbeat 122: delay=1239
message n1>n2 read-index 17: delay=1333
message n3>n2 append-reply 161: delay=2670
job n1 persist 134: takes=1182
op c3 39: time=6485168 kind=barrier
op c2 48: time=6687264
message n2>n1 read-index 18: delay=3116
job n3 persist 92: takes=1129
message n1>n2 append-reply 185: delay=1813
message n2>n1 read-index 19: delay=2259
message n2>n3 heartbeat 121: delay=3556
message n2>n1 heartbeat 123: delay=1470
message n2>n3 read-index 15: delay=1221
op c4 39: time=6498436 kind=delete padding=38
op 65: at=2 commands=2 kind=stream deed=8 kind.1=stream deed.1=7 events=3 size=10 padding size.1=4
  padding.1=73 size.2=9 padding.2=97 history-commands=3 range=7 prefix success=3 failure=4 op=3
  leased lease=3 history-key=56 size.3=3 padding.3=84 op.1=5 range.1=2 history-key.1=34
  history-kind.1=put history-key.2=21 history-kind.2=expire lease.1 range.2=9 history-key.3=62
  history-key.4=13 linearizable.1
message n3>n2 forward 89: delay=402
message n3>n2 forward 90: delay=3716
message n3>n2 forward 91: delay=806
message n3>n2 forward 92: delay=2387
message n3>n2 forward 93: delay=3027
message n3>n2 read-index 14: delay=856
change 66: wish=alone
