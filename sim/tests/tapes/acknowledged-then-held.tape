holdfast-tape 1
# property commit-rule
# showed n3 commits t5.i71, which 2 of 5 voters durably hold
# found by seed 504014 of profile default
profile default
setup: nodes=5 snapshot-entries=38 kept-entries=23 segment-pages=13 delay=344 jitter=313 clients=7
  drift drift.1=1943 held=100175
clock n1 0: drift=493
clock n2 0: drift=1730 slow
clock n3 0: drift=944
clock n4 0: drift=1261 slow
clock n5 0: drift=1931 slow
boot n1 first 0: after=9790
boot n2 first 0: after=3358
boot n3 first 0: after=18878
boot n4 first 0: after=7744
boot n5 first 0: after=13206
op c1 0: time=42154 at=4 again-after=14952
op c2 0: time=32945 again-after=44494
op c3 0: time=46949 at=3 again-after=63064
op c4 0: time=36352 again-after=43084
op c5 0: time=23306 at=3 again-after=32201
op c6 0: time=40954 at=2 again-after=29303
op c7 0: time=38931 at=2 again-after=226646
boot n2 0: member=16415880756515296462 seed=14515543300482199345
boot n4 0: cut cut-after=11 member=10914630846382760651 seed=8304819873492236830
crash n4 0: down=276247
boot n1 0: member=12550538981342285981 seed=8944893918587584954
dial n1>n2 0: after=4342
boot n5 0: cut cut-after=40 member=5373392962886210616 seed=10210847554980578661
dial n5>n1 0: after=3335
dial n5>n2 0: after=4556
dial n1>n2 1: after=77331
dial n5>n1 1: after=33695
dial n5>n2 1: after=50755
boot n3 0: cut cut-after=34 member=4474704777519769807 seed=10689929196395703082
dial n3>n1 0: after=2652
dial n3>n2 0: after=3897
dial n3>n5 0: after=3895
dial n3>n1 1: after=34238
dial n3>n5 1: after=92999
dial n3>n2 1: after=58027
dial n5>n1 2: after=68369
try c5 0: again-after=26053
dial n3>n1 2: after=86693
try c1 0: at=2 again-after=20869
dial n5>n2 2: after=94160
try c6 0: again-after=44851
try c2 0: at=3 again-after=382737
try c1 1: again-after=41636
try c4 0: again-after=35838
dial n3>n2 2: after=33760
try c5 1: at=4 again-after=22570
dial n1>n2 2: after=81857
try c5 2: at=4 again-after=49302
try c4 3: at again-after=91277
try c1 4: again-after=21696
try c6 4: at=4 again-after=12973
try c3 4: at=2 again-after=28544
dial n3>n2 5: after=75327
try c6 5: at=2 again-after=46379
dial n3>n5 4: after=66209
try c1 5: at=2 again-after=94230
try c5 5: at again-after=182742
dial n5>n2 4: after=73530
try c3 5: at again-after=17243
dial n1>n2 4: after=78215
try c3 6: again-after=41799
try c6 6: at=4 again-after=72026
try c3 7: at
try c1 6: at
try c7 0: at=4 again-after=13114
try c7 1: again-after=53188
boot n4 1: member=7476863660844674862 seed=16873284278224788619
dial n4>n1 0: after=3918
dial n4>n2 0: after=1756
dial n4>n3 0: after=4426
dial n4>n5 0: after=1432
dial n4>n5 1: after=72780
dial n4>n2 1: after=67269
boot n1 forming 0: seed=5771999028520742151
dial n1>n2 6: after=4999
dial n1>n3 0: after=3194
dial n1>n4 0: after=2159
dial n1>n5 0: after=1564
dial n4>n1 1: after=91887
dial n4>n3 1: after=72695
boot n5 forming 0: seed=2302108527703638866 power
clock n5 1: drift=747
crash n5 0: down=536926
dial n1>n5 1: after=79584
boot n4 forming 0: seed=1941894981202068164
dial n4>n1 2: after=2643
dial n4>n2 2: after=4116
dial n4>n3 2: after=4891
dial n1>n4 1: after=85272
boot n3 forming 0: seed=1006344785458702227 power
clock n3 1: drift=573 slow
crash n3 0: down=155355
dial n1>n3 1: after=85066
boot n2 forming 0: seed=5418947688391325267
dial n2>n1 0: after=4809
dial n2>n4 0: after=4557
try c7 2: at=2 again-after=43181
try c5 6: at patience=754375
try c7 3: at=3 patience=2489306
boot n3 1: member=13281307595304809628 seed=2168737841339643042
dial n3>n4 0: after=3724
try c2 1: at=2 patience=1367783
message n1>n3 pre-vote 0: delay=258
message n3>n1 vote-reply 1: delay=278
message n4>n1 vote-reply 1: delay=70
message n2>n1 vote-reply 1: delay=246
message n1>n3 append 0: delay=44
message n1>n4 append 0: delay=159
message n1>n2 append 0: delay=161
job n1 persist 1: takes=972
message n3>n1 forward 0: delay=287
message n3>n1 append-reply 0: delay=173
message n4>n1 forward 0: delay=262
message n4>n1 append-reply 0: delay=109
message n2>n1 forward 0: delay=266 held held-for=70718
message n2>n1 append-reply 0: delay=208
job n1 persist 2: takes=1029
message n3>n1 append-reply 1: delay=146
message n4>n1 append-reply 1: delay=57
message n2>n1 append-reply 1: delay=129
message n1>n4 append 1: delay=179
message n1>n4 append 2: delay=225
message n1>n3 append 1: twice second-after=59991 delay=289
message n1>n3 append 2: delay=130
message n1>n2 append 1: delay=38
message n4>n1 append-reply 3: delay=96
message n2>n1 append-reply 3: delay=57
op c4 1: time=568662 kind=delete-topic at patience=2182629
op c6 1: time=562127 kind=barrier at patience=1017005
op c3 1: time=612260 kind=create-topic at=3 patience=2286620
op c1 1: time=581662 kind=barrier at=3 patience=1859499
message n3>n1 append-reply 4: delay=287
message n4>n1 append-reply 4: delay=160
message n2>n1 append-reply 4: delay=143
op c7 1: time=743386 kind=create-topic at=4 again-after=24721
message n3>n1 append-reply 5: delay=267
op c2 1: time=606814 kind=barrier patience=2005445
message n3>n1 append-reply 6: delay=164
message n4>n1 append-reply 5: delay=255
message n2>n1 append-reply 5: twice second-after=75713 delay=227
job n1 watermark 0: takes=561
job n4 watermark 0: takes=661
job n2 watermark 0: takes=1419
job n3 watermark 0: takes=288
message n2>n1 read-index 0: twice second-after=92460 delay=264
message n3>n1 append-reply 7: delay=20
message n4>n1 append-reply 6: delay=235
message n2>n1 append-reply 6: delay=278
message n1>n2 read-index 0: delay=301
op c6 2: time=593279 kind=put at=2 patience=621829
message n2>n1 forward 1: delay=253
message n3>n1 append-reply 8: delay=209
message n1>n3 append 3: delay=250
message n1>n4 append 3: twice second-after=34542 delay=21
message n1>n2 append 3: delay=205
job n1 persist 4: takes=880
job n4 persist 3: takes=814
job n2 persist 3: takes=119
job n3 persist 3: takes=1265
message n2>n1 append-reply 7: delay=263
message n4>n1 append-reply 7: delay=220
message n3>n1 append-reply 9: delay=187
message n4>n1 append-reply 8: delay=200
message n2>n1 append-reply 8: delay=143
op c4 2: time=774984 kind=create-topic at=2 patience=1346951
message n3>n1 append-reply 10: delay=62
message n1>n3 append 4: twice second-after=48378 delay=309
message n1>n4 append 4: delay=6
message n1>n2 append 4: delay=19
job n1 persist 5: takes=1216
job n4 persist 4: takes=1428
job n2 persist 4: takes=674
job n3 persist 4: takes=1421
message n2>n1 append-reply 9: delay=25
message n4>n1 append-reply 9: delay=269
message n3>n1 append-reply 11: delay=137
message n4>n1 append-reply 10: delay=15
message n2>n1 append-reply 10: delay=193
message n4>n1 read-index 0: delay=200
op c5 1: time=595249 kind=create-topic at patience=823439
message n3>n1 append-reply 12: delay=116
message n4>n1 append-reply 11: delay=87 held held-for=50461
message n2>n1 append-reply 11: delay=21
message n1>n4 read-index 0: delay=202
op c1 2: time=583461 kind=put patience=1008048
message n1>n3 append 5: delay=140
message n1>n4 append 5: delay=87
message n1>n2 append 5: delay=302
job n1 persist 6: takes=1452
job n4 persist 5: takes=442
job n3 persist 5: takes=1272
job n2 persist 5: takes=436
message n4>n1 append-reply 12: delay=174
message n2>n1 append-reply 12: delay=156
op c1 3: time=930126 kind=delete-topic at=4 patience=1985228
message n2>n1 append-reply 13: delay=20
message n3>n1 append-reply 15: twice second-after=17351 delay=132
message n3>n1 append-reply 16: delay=172
message n4>n1 append-reply 14: delay=209
message n3>n1 append-reply 17: delay=18
message n2>n1 append-reply 15: delay=224
op c6 3: time=653901 kind=barrier at=2 patience=830521
message n4>n1 append-reply 15: delay=231
message n2>n1 forward 2: delay=101
message n1>n3 append 7: delay=6
message n1>n4 append 7: delay=297
message n1>n2 append 7: delay=191
job n1 persist 8: takes=1335
job n3 persist 7: takes=395
job n2 persist 7: takes=951
job n4 persist 7: takes=1215
message n3>n1 append-reply 18: twice second-after=60010 delay=285
message n2>n1 append-reply 16: delay=294 held held-for=89005
message n4>n1 append-reply 16: delay=166
message n3>n1 append-reply 19: delay=60
message n4>n1 append-reply 17: delay=59
message n4>n1 append-reply 18: delay=24
message n3>n1 append-reply 20: delay=16
message n4>n1 append-reply 19: delay=127
message n2>n1 append-reply 17: delay=224
message n3>n1 append-reply 21: delay=119
message n4>n1 append-reply 20: delay=19
message n2>n1 append-reply 18: twice second-after=25800 delay=311 held held-for=97291
op c2 2: time=681144 kind=put patience=2183410
message n4>n1 forward 1: delay=171
message n1>n3 append 8: delay=143
message n1>n4 append 8: delay=285
message n1>n2 append 8: delay=266
job n1 persist 9: takes=220
job n3 persist 8: takes=218
job n2 persist 8: takes=449
op c5 2: time=650448 kind=create-topic patience=1814124
job n4 persist 8: takes=1444
message n3>n1 append-reply 22: delay=217
message n2>n1 append-reply 19: delay=11
message n3>n1 append-reply 23: delay=191
message n2>n1 append-reply 20: twice second-after=6607 delay=64
message n4>n1 append-reply 21: delay=174
message n4>n1 append-reply 22: delay=128
op c3 2: time=696477 kind=create-topic at=2 patience=1482215
message n3>n1 append-reply 24: delay=65
message n1>n3 append 9: delay=68
message n1>n4 append 9: delay=185
message n1>n2 append 9: delay=102
job n1 persist 10: takes=531
job n3 persist 9: takes=1353
job n2 persist 9: takes=854
job n4 persist 9: takes=1291
message n2>n1 append-reply 21: delay=183
message n3>n1 append-reply 25: delay=138
message n4>n1 append-reply 23: delay=221
op c5 3: time=710163 kind=delete-topic patience=1234594
message n3>n1 append-reply 26: delay=295
message n2>n1 append-reply 22: delay=63
message n4>n1 append-reply 24: delay=112 held held-for=86859
message n3>n1 read-index 0: delay=77
message n3>n1 append-reply 27: delay=222
message n4>n1 append-reply 25: delay=124
message n2>n1 append-reply 23: delay=118
message n1>n3 read-index 0: delay=28
message n4>n1 append-reply 26: twice second-after=74444 delay=245
message n2>n1 append-reply 24: delay=225
op c6 4: time=684965 kind=barrier at=2 patience=1734773
message n3>n1 append-reply 28: delay=213
message n1>n2 read-index 1: delay=141
message n3>n1 append-reply 29: delay=166
message n4>n1 append-reply 27: delay=78
message n2>n1 append-reply 25: delay=124
message n1>n3 append 10: delay=151
message n1>n4 append 10: delay=294
message n1>n2 append 10: delay=138
job n1 persist 11: takes=264
job n2 persist 10: takes=488
job n3 persist 10: takes=782
job n4 persist 10: takes=736
message n2>n1 append-reply 26: delay=225
message n3>n1 append-reply 30: twice second-after=73785 delay=159
message n4>n1 append-reply 28: delay=218
op c2 3: time=900853 kind=create-topic at=4 patience=1780836
message n3>n1 append-reply 31: delay=139
message n2>n1 append-reply 27: delay=68
message n4>n1 append-reply 29: delay=117 held held-for=89964
message n3>n1 read-index 1: delay=206
message n3>n1 append-reply 32: delay=160
message n4>n1 append-reply 30: delay=25
message n2>n1 append-reply 28: delay=182
message n1>n3 read-index 1: delay=149
op c6 5: time=737901 kind=create-topic at=3 patience=1055517
message n3>n1 forward 2: delay=113
message n1>n3 append 11: delay=242
message n1>n4 append 11: delay=96
message n1>n2 append 11: delay=187
job n1 persist 12: takes=1116
job n4 persist 11: takes=570
job n2 persist 11: takes=1349
job n3 persist 11: takes=509
message n4>n1 append-reply 31: delay=305
message n3>n1 append-reply 33: delay=17
message n2>n1 append-reply 29: delay=26
message n3>n1 append-reply 34: delay=117
message n4>n1 append-reply 32: delay=21
op c3 3: time=731530 kind=create-topic at=2 patience=1257079
message n2>n1 append-reply 30: delay=259
nemesis 14: kind=full-leader after=35212 node=2 for=2701494 room=22904
message n3>n1 append-reply 35: delay=168
message n4>n1 append-reply 33: delay=292
message n2>n1 append-reply 31: delay=13
message n1>n3 append 12: delay=121
message n1>n4 append 12: delay=129
message n1>n2 append 12: delay=58
job n1 persist 13: takes=340
job n2 persist 12: takes=1154
job n3 persist 12: takes=806
job n4 persist 12: takes=203
message n4>n1 append-reply 34: delay=257
message n3>n1 append-reply 36: delay=234
message n2>n1 append-reply 32: delay=42
op c5 4: time=781364 kind=barrier at patience=2329998
message n3>n1 append-reply 37: delay=15
message n4>n1 append-reply 35: delay=26
message n2>n1 append-reply 33: delay=37
message n3>n1 forward 3: delay=125
message n1>n3 append 13: delay=97
message n1>n4 append 13: delay=297
message n1>n2 append 13: delay=235
job n1 persist 14: takes=1157
job n3 persist 13: takes=704
job n2 persist 13: takes=874
job n4 persist 13: takes=466
message n4>n1 append-reply 36: delay=116
message n3>n1 append-reply 38: delay=275
message n2>n1 append-reply 34: delay=105
message n3>n1 append-reply 39: delay=232
message n4>n1 append-reply 37: delay=145
op c3 4: time=793374 kind=delete-topic at=3 patience=2032490
message n2>n1 append-reply 35: delay=79
message n4>n1 forward 2: delay=252
message n1>n3 append 14: delay=95
message n1>n4 append 14: delay=259
message n1>n2 append 14: delay=255
job n1 persist 15: takes=1185
job n3 persist 14: takes=1286
job n2 persist 14: takes=356
job n4 persist 14: takes=779
message n2>n1 append-reply 36: delay=138
message n4>n1 append-reply 38: delay=4
message n3>n1 append-reply 40: delay=271
message n4>n1 append-reply 39: delay=3
message n2>n1 append-reply 37: twice second-after=62421 delay=209
op c6 6: time=767864 kind=create-topic patience=2319674
message n3>n1 append-reply 41: delay=95
message n4>n1 append-reply 40: delay=153
message n2>n1 append-reply 38: delay=210
message n1>n3 append 15: delay=306
message n1>n4 append 15: delay=34
message n1>n2 append 15: delay=149
job n1 persist 16: takes=191
try c7 4: at patience=1705892
message n2>n1 forward 3: delay=53
job n4 persist 15: takes=803
job n2 persist 15: takes=988
message n1>n3 append 16: delay=308
message n1>n4 append 16: delay=103 held held-for=12110
message n1>n2 append 16: twice second-after=55391 delay=254
job n1 persist 17: takes=552
job n3 persist 15: takes=1354
message n4>n1 append-reply 41: delay=94
message n2>n1 append-reply 39: delay=151
job n2 persist 16: takes=216
message n2>n1 append-reply 40: delay=281
op c6 7: time=878191 kind=create-topic at=2 patience=1246495
message n2>n1 append-reply 41: delay=154
message n2>n1 append-reply 42: delay=258
message n3>n2 append-reply 0: delay=123
message n1>n2 append-reply 0: delay=38
op c7 2: time=873215 kind=create-topic at patience=1389271
message n3>n2 append-reply 2: delay=197
message n4>n2 append-reply 3: delay=62
message n3>n2 append-reply 3: delay=12
message n4>n2 append-reply 4: delay=154
op c4 3: time=826334 kind=create-topic at=3 patience=2044223
message n3>n2 append-reply 4: delay=153
message n4>n2 append-reply 5: delay=223
message n1>n2 append-reply 2: delay=81
op c5 5: time=839373 kind=delete-topic at=4 patience=1895324
message n4>n2 forward 0: delay=199
message n2>n3 append 2: delay=108
message n2>n4 append 3: delay=88
message n2>n1 append 2: delay=246
job n2 persist 20: takes=1027
job n4 persist 19: takes=837
job n3 persist 20: takes=522
message n3>n2 append-reply 5: delay=80
message n4>n2 append-reply 6: delay=23
message n3>n2 append-reply 6: delay=226
message n4>n2 append-reply 7: delay=82
op c3 5: time=873894 kind=create-topic at patience=1982293
nemesis 16: kind=cut-link after=8264 node=4 network=3 network.1=312692
job n1 watermark 1: takes=514
message n1>n2 append-reply 3: delay=13
message n4>n2 forward 1: delay=144 held held-for=86247
boot n5 1: member=14926557137610774741 seed=3305235679630599490
dial n5>n3 0: after=1513
dial n5>n4 0: after=2888
dial n5>n4 1: after=67926
job n3 watermark 1: takes=1105
job n2 watermark 1: takes=1460
job n4 watermark 1: takes=1479
job n5 persist 1: takes=580
message n3>n2 append-reply 9: delay=221
message n4>n2 append-reply 10: delay=39
message n5>n2 append-reply 1: delay=131
message n3>n2 append-reply 10: delay=189
message n4>n2 append-reply 11: delay=186
message n3>n2 append-reply 11: delay=185
message n4>n2 append-reply 12: delay=167
message n2>n5 append 1: delay=242
message n2>n5 append 2: delay
op c7 3: time=892279 kind=barrier at=2 patience=943706
job n3 persist 23: takes=581
job n4 persist 22: takes=251
job n5 persist 2: takes=558
op c5 6: time=895369 kind=create-topic at patience=1674793
message n4>n2 append-reply 13: delay=120 held held-for=25422
message n3>n2 append-reply 12: delay=193
message n4>n2 append-reply 14: delay=191
message n3>n2 append-reply 13: delay=183
message n5>n2 append-reply 2: twice second-after=87252 delay=218
job n5 persist 3: takes=190
message n5>n2 append-reply 3: delay=156
op c3 6: time=927459 kind=create-topic at=3 patience=1531196
message n5>n2 append-reply 4: delay=152
message n3>n2 append-reply 14: delay=52
message n5>n2 append-reply 5: twice second-after=52032 delay=3
message n3>n2 append-reply 16: delay=277
message n5>n2 append-reply 7: delay=174
message n4>n2 append-reply 16: delay=125
op c6 8: time=930409 kind=barrier at=2 patience=2122802
message n3>n2 read-index 0: twice second-after=67401 delay=111
message n3>n2 append-reply 17: delay=93
message n5>n2 append-reply 8: delay=111
message n4>n2 append-reply 17: delay=109
message n1>n2 append-reply 5: delay=141
message n2>n3 read-index 0: delay=157
op c7 4: time=957949 kind=create-topic patience=993225
message n3>n2 append-reply 18: delay=230
op c5 7: time=1012962 kind=create-topic at=4 patience=1697359
message n5>n2 append-reply 10: delay=144
message n4>n2 append-reply 19: delay=118
message n5>n2 forward 1: delay=89
message n2>n3 append 8: delay=49
message n2>n5 append 5: delay=134
message n2>n4 append 9: delay=30
message n2>n1 append 8: delay=248
job n2 persist 26: takes=1441
job n4 persist 25: takes=1331
job n3 persist 26: takes=1487
job n5 persist 6: takes=427
message n5>n2 append-reply 11: delay=164
message n4>n2 append-reply 20: delay=47
message n3>n2 append-reply 20: delay=73
message n5>n2 append-reply 12: delay=141
message n4>n2 append-reply 21: delay=142
op c2 4: time=949894 kind=create-topic at=3 patience=1891104
message n3>n2 append-reply 21: delay=136
message n2>n3 append 9: delay=170
message n2>n5 append 6: delay=243
message n2>n4 append 10: delay=268
message n2>n1 append 9: delay=27
job n2 persist 27: takes=1175
job n3 persist 27: takes=1496
job n5 persist 7: takes=715
job n4 persist 26: takes=860
message n5>n2 append-reply 13: delay=234
message n4>n2 append-reply 22: delay=124
message n3>n2 append-reply 22: delay=64
message n5>n2 append-reply 14: delay=33
message n4>n2 append-reply 23: delay=196
op c4 4: time=1015759 kind=delete-topic patience=2041980
message n3>n2 append-reply 23: delay=273
message n3>n2 append-reply 24: delay=112 held held-for=77291
message n3>n2 append-reply 25: delay=15
message n5>n2 append-reply 16: delay=48
message n4>n2 append-reply 25: twice second-after=80525 delay=91
message n3>n2 append-reply 26: delay=100
message n5>n2 append-reply 17: delay=270
message n4>n2 append-reply 26: delay=14
op c3 7: time=1018123 kind=create-topic at=4 patience=355320
message n5>n2 forward 2: delay=40
message n3>n2 read-index 1: delay=91
message n2>n3 append 11: delay=262
message n2>n5 append 8: delay=227
message n2>n4 append 12: delay=91
message n3>n2 append-reply 27: delay=221
message n5>n2 append-reply 19: delay=236
message n5>n2 append-reply 20: delay=17
message n4>n2 append-reply 29: delay=246
op c1 4: time=1014756 kind=delete-topic at=3 patience=1726914
op c6 9: time=967505 kind=barrier at=3 patience=1265853
message n3>n2 append-reply 29: delay=303
dial n5>n4 3: after=180313
message n4>n2 forward 3: delay=185
nemesis 19: kind=stall after=17443 node=3 disk=3706195
message n2>n3 append 12: delay=278
message n2>n5 append 9: delay=79
message n2>n4 append 13: delay=89 held held-for=77994
message n3>n2 append-reply 30: delay=184
job n3 persist 31: takes=356
message n4>n2 append-reply 30: delay=20
message n5>n2 append-reply 23: delay=153
message n2>n4 append 15: delay=151
job n4 persist 29: takes=938
op c2 5: time=1114072 kind=delete-topic at=2 patience=1184123
message n3>n2 append-reply 33: delay=306
message n5>n2 append-reply 24: delay=102
message n3>n2 append-reply 34: delay=310
message n5>n2 append-reply 25: delay=63
message n4>n2 append-reply 31: twice second-after=7452 delay=245
message n3>n2 append-reply 35: delay=159
op c6 10: time=1011579 kind=create-topic at=4 patience=455906
message n4>n2 append-reply 35: delay=70
message n1>n2 append-reply 10: delay=75
job n2 watermark 2: takes=535
job n5 watermark 0: takes=949
job n3 watermark 2: takes=1125
job n4 watermark 2: takes=86 stalls=78509
message n5>n2 forward 3: delay=229
message n2>n3 append 14: delay=263
message n2>n4 append 17: delay=251
message n2>n1 append 14: delay=17
job n2 persist 32: takes=462
job n3 persist 32: takes=1098
message n5>n2 forward 4: delay=242
message n2>n3 append 15: delay=240
message n2>n4 append 18: delay=80
message n2>n1 append 15: delay=46
op c6 12: time=1120230 kind=delete-topic at=2 patience=2461748
op c5 9: time=1433158 kind=delete-topic at=4 patience=2291536
message n2>n5 append 14: delay=93
job n5 persist 15: takes=450
message n2>n5 append 15: delay=190
job n5 persist 16: takes=1352
message n5>n2 append-reply 36: delay=290
message n5>n2 append-reply 37: delay=111 held held-for=80817
message n5>n2 append-reply 38: delay=89
message n4>n2 append-reply 36: delay=113
message n1>n2 append-reply 11: delay=24
message n4>n2 append-reply 37: delay=201
op c1 5: time=1152559 kind=create-topic at=3 patience=2039914
job n2 watermark 3: takes=868
job n3 watermark 3: takes=1261
job n5 watermark 1: takes=807
message n3>n2 append-reply 48: delay=207 held held-for=19948
message n5>n2 append-reply 39: delay=40
message n4>n2 append-reply 38: delay=270
message n1>n2 append-reply 12: delay=286
job n4 persist 30: takes=1060 stalls=62306
message n3>n2 forward 2: delay=113
message n2>n3 append 19: delay=77
message n2>n5 append 16: delay=143 held held-for=44858
message n2>n4 append 22: delay=191
message n2>n1 append 19: delay=266
job n2 persist 37: takes=370
job n3 persist 37: takes=579
message n3>n2 append-reply 49: delay=210
message n3>n2 append-reply 50: delay=182
job n5 persist 17: takes=1451
message n4>n2 append-reply 39: delay=240
message n1>n2 append-reply 13: delay=96
message n2>n5 append 19: delay=69
message n2>n1 append 21: delay=106
message n5>n2 append-reply 42: delay=298
message n5>n2 append-reply 43: delay=232
message n5>n2 append-reply 44: delay=56
op c2 6: time=1141573 kind=delete-topic at patience=2210408
op c6 13: time=1192837 kind=delete-topic at patience=1829248
message n2>n3 append 21: delay=71
message n2>n4 append 24: delay=235
job n2 persist 39: takes=1304
job n3 persist 39: takes=370
message n5>n2 append-reply 45: delay=93
message n3>n2 append-reply 53: delay=103
op c2 7: time=1202817 kind=barrier patience=569132
message n3>n2 append-reply 54: delay=38
message n4>n2 append-reply 40: delay=93
job n4 persist 31: takes=1291 stalls=45052
message n4>n2 forward 5: delay=183
message n2>n3 append 22: delay=86
message n2>n5 append 21: delay=75
message n3>n2 append-reply 55: delay=36
job n5 persist 20: takes=778
op c6 15: time=1346520 kind=delete-topic at=4 patience=510973
job n4 persist 32: takes=616 stalls=21024
message n1>n2 read-index 2: delay=29
message n5>n2 append-reply 53: delay=63
message n4>n2 append-reply 43: delay=148
message n2>n1 read-index 1: delay=45
op c1 6: time=1362175 kind=create-topic at=2 patience=1317258
message n4>n2 append-reply 44: delay=249
message n4>n2 append-reply 45: delay=128
message n4>n2 append-reply 46: delay=264
message n1>n2 append-reply 16: delay=15
message n5>n2 append-reply 56: delay=54
message n5>n2 forward 6: delay=96
job n5 persist 21: takes=270
job n4 persist 33: takes=120 stalls=495034
message n5>n2 append-reply 57: delay=282
message n5>n2 append-reply 58: delay=24
op c6 16: time=1821161 kind=delete-topic patience=893499
message n3>n2 forward 4: delay=131
message n2>n3 append 25: delay=27
message n2>n4 append 28: delay=203
message n2>n1 append 25: delay=232
job n2 persist 43: takes=1141
job n3 persist 43: takes=917
message n5>n2 append-reply 59: delay=265
message n3>n2 append-reply 66: delay=258
message n3>n2 append-reply 67: twice second-after=25577 delay=273
message n5>n2 append-reply 60: delay=43
op c1 7: time=1422228 kind=create-topic at=3 patience=567815
message n3>n2 append-reply 68: delay=163
message n4>n2 append-reply 49: delay=230
message n1>n2 append-reply 19: delay=46
message n2>n1 append 26: delay=186
message n3>n2 append-reply 69: delay=49
message n5>n2 append-reply 62: delay=238
job n3 persist 44: takes=428
message n5>n2 append-reply 63: delay=206
message n2>n1 append 27: twice second-after=69911 delay=4
message n3>n2 append-reply 70: delay=267
message n5>n2 append-reply 64: delay=200
message n2>n5 append 26: delay=161
message n2>n1 append 28: delay=180
message n3>n2 append-reply 72: delay=249
job n5 persist 24: takes=515
message n3>n2 append-reply 73: delay=288
op c5 10: time=1492560 kind=create-topic at patience=2278424
op c1 8: time=1560626 kind=delete-topic at patience=467347
message n3>n2 append-reply 74: delay=113
message n4>n2 append-reply 51: delay=93
message n1>n2 append-reply 21: delay=269
job n2 watermark 6: takes=505
job n3 watermark 6: takes=407
job n5 watermark 4: takes=715
message n2>n5 append 27: delay=71
job n5 persist 25: takes=1026
op c5 11: time=1530048 kind=create-topic at=4 patience=2485908
message n5>n2 append-reply 69: delay=122
message n4>n2 append-reply 52: delay=208
message n3>n2 append-reply 79: delay=199
message n5>n2 append-reply 72: delay=9
op c5 12: time=1569865 kind=delete-topic at=4 patience=1010239
message n2>n3 append 30: delay=154
message n2>n5 append 29: delay=64
message n2>n4 append 33: delay=132
message n2>n1 append 31: delay=284 held held-for=45387
job n2 persist 48: takes=1313
job n5 persist 27: takes=738
job n3 persist 48: takes=803
op c1 9: time=1596033 kind=create-topic patience=906434
message n3>n2 append-reply 82: delay=117
message n5>n2 append-reply 75: delay=204
message n3>n2 append-reply 83: delay=241
message n5>n2 append-reply 76: delay=282
op c5 13: time=1594762 kind=delete-topic at=2 patience=319596
message n3>n2 forward 5: delay=86
message n2>n3 append 32: delay=138
message n2>n5 append 31: delay=119
message n2>n4 append 35: delay=91
message n2>n1 append 33: delay=16
job n2 persist 50: takes=533
job n5 persist 29: takes=1017
job n3 persist 50: takes=973
message n3>n2 append-reply 86: delay=211
message n5>n2 append-reply 79: delay=145
message n5>n2 append-reply 80: delay=74
op c5 14: time=1670042 kind=create-topic at patience=2140490
message n5>n2 append-reply 81: delay=274
nemesis 32: kind=effect-boundary after=36921 process=22
message n3>n2 append-reply 89: delay=234
message n4>n2 append-reply 54: delay=160
message n1>n2 append-reply 24: delay=54
message n2>n1 append 35: delay=8
message n3>n2 append-reply 90: delay=18
message n5>n2 append-reply 83: delay=135 held held-for=34526
message n3>n2 append-reply 91: delay=238
message n5>n2 append-reply 84: delay=157
message n4>n2 append-reply 55: delay=80
message n1>n2 append-reply 25: delay=59
message n2>n1 append 36: delay=108
op c5 15: time=1738089 kind=delete-topic at=4 patience=2143505
message n3>n2 append-reply 92: twice second-after=82670 delay=306
job n2 watermark 8: takes=732
job n5 watermark 6: takes=1090
job n3 watermark 8: takes=250
message n4>n2 append-reply 56: delay=236
message n1>n2 append-reply 26: delay=107
message n5>n2 append-reply 87: delay=276
message n3>n2 append-reply 95: delay=253
message n5>n2 append-reply 88: delay=164
op c5 16: time=1779415 kind=barrier at=2 patience=2362763
message n5>n2 append-reply 89: delay=281
message n4>n2 append-reply 57: delay=178
message n1>n2 append-reply 27: delay=91
message n3>n2 read-index 2: twice second-after=17670 delay=300
message n5>n2 append-reply 90: twice second-after=46083 delay=97
message n4>n2 append-reply 58: delay=150
message n1>n2 append-reply 28: delay=218
message n2>n3 read-index 3: delay=230
op c5 17: time=1805760 kind=delete-topic at=3 patience=559635
try c2 2: at=2 patience=2318337
message n3>n2 read-index 3: twice second-after=22767 delay=191
message n4>n2 append-reply 59: delay=124
message n1>n2 append-reply 29: delay=169
message n2>n3 read-index 4: twice second-after=89501 delay=137
op c2 8: time=2215977 kind=create-topic at=4 patience=460204
job n2 watermark 9: takes=668
job n5 watermark 7: takes=848
job n3 watermark 9: takes=727
message n3>n2 append-reply 99: delay=54
message n3>n2 append-reply 100: delay=270 held held-for=53607
job n4 persist 34: takes=1150 stalls=35795
op c5 18: time=2013630 kind=create-topic at=3 patience=1968518
message n3>n2 append-reply 106: delay=256
message n1>n2 append-reply 33: delay=296
message n2>n1 append 40: delay=183
nemesis 38: kind=full-leader after=24156 node for=1455364 room=42033
message n4>n2 append-reply 66: delay=135
message n2>n1 append 41: delay=28
op c7 5: time=2372810 kind=create-topic again-after=43520
message n4>n2 append-reply 67: delay=95
message n4>n2 forward 8: delay=291
message n2>n4 append 40: delay=41
message n4>n2 append-reply 69: delay=43
message n4>n2 append-reply 70: delay=258
op c5 19: time=2271659 kind=delete-topic again-after=95103
message n1>n2 append-reply 37: delay=262
message n3>n2 append-reply 113: delay=177
message n1>n2 append-reply 38: delay=53
message n2>n1 append 43: delay=139
message n3>n2 append-reply 114: delay=185
message n5>n2 forward 11: delay=70
message n2>n1 append 45: delay=278
job n5 persist 36: takes=867
job n4 persist 36: takes=1460 stalls=29709
message n3>n2 append-reply 115: delay=177
message n3>n2 append-reply 116: delay=282
op c2 9: time=2240973 kind=create-topic at=2 patience=2383603
message n3>n2 forward 6: delay=120
message n2>n3 append 40: delay=190
message n2>n4 append 42: delay=31
message n5>n2 vote 0: delay=285
op c2 10: time=2357166 kind=delete-topic at=3 patience=697095
job n3 persist 59: takes=695
crash n1 0: down=820519
job n2 persist 59: takes=928
message n3>n5 vote-reply 0: delay=32
message n2>n5 vote-reply 0: delay=91
message n5>n3 append 0: delay=209
job n2 persist 60: takes=1391
job n3 persist 60: takes=607
message n4>n5 vote-reply 0: delay=46
message n4>n5 append-reply 0: delay=96
message n3>n5 append-reply 6: delay=263
try c7 6: at=2 patience=738081
message n5>n2 append 2: delay=148
job n5 persist 41: takes=1310
message n3>n5 append-reply 7: delay=130
message n3>n5 append-reply 8: delay=232
message n2>n5 append-reply 5: delay=45
message n3>n5 append-reply 9: delay=150
op c7 6: time=4597270 kind=delete-topic at=3 again-after=27395
job n5 watermark 12: takes=536
message n3>n5 append-reply 10: delay=284
message n2>n5 append-reply 6: delay=47
message n3>n5 append-reply 11: delay=15
message n2>n5 append-reply 7: delay=53
message n5>n2 append 3: delay=9
nemesis 51: kind=rot after=621 node=3 disk=5 disk.1=7763 disk.2=27713
crash n4 1: down=2563930
message n3>n5 append-reply 12: delay=198
message n2>n5 append-reply 13: delay=214
message n5>n2 append 6: delay=55
nemesis 57: kind=isolate after=8942 network network.1=1216553
message n2>n5 append-reply 14: delay=2
message n2>n5 append-reply 15: delay=280
message n5>n2 append 7: twice second-after=15959 delay=306
job n2 watermark 13: takes=1071
message n2>n5 append-reply 36: delay=185
nemesis 80: kind=sync-failure after=43789 node=4
message n2>n5 append-reply 37: delay=309
message n2>n5 append-reply 38: delay=8
message n5>n2 append 16: twice second-after=97541 delay=264
message n1>n3 append-reply 5: delay=237
message n2>n3 append-reply 6: delay=41
nemesis 91: kind=hang after=29203 node=4 for=2522295
message n5>n3 append-reply 7: delay=77
message n1>n3 append-reply 6: delay=257
message n5>n3 append-reply 8: delay=80
message n3>n5 append 2: delay=67 held held-for=34623
message n1>n3 append-reply 9: delay=114
op c7 7: time=4983034 kind=create-topic at=2 patience=1731808
nemesis 93: kind=stall after=34636 node=3 disk=1285847
message n5>n3 append-reply 9: delay=64
message n1>n3 append-reply 10: delay=298
nemesis 98: kind=store-failure after=28564 node=3
nemesis 99: kind=hang after=20121 node for=344633
message n5>n3 append-reply 15: delay=63
message n1>n3 append-reply 16: delay=133
job n3 persist 68: takes=684
job n1 persist 26: takes=1046
job n2 persist 64: takes=258
nemesis 100: kind=rot after=33750 disk=5 rot-segment disk.1=16926594622870971582
  disk.2=12665197378396232477
boot n4 2: member=9731507196699589294 seed=820448115514298080
dial n4>n2 3: after=3999
dial n4>n3 3: after=4632
dial n4>n5 2: after=4646
