holdfast-tape 1
# property honest-results
# showed one call was committed twice, at 78 and at 103
# found by seed 1152921504606855033 of profile default
profile default
setup: snapshot-entries=78 segment-pages=21 delay=238 clients=3
setup 2: append-bytes
change: plays founders=3 machines=4
op c1 0: time=6901 at=3 again-after=50905
op c2 0: time=900 again-after=27510
op c3 0: time=1808 at again-after=28437
op: plays at-once=4 mixed
try c2 0: at=2 patience=1725549
try c3 0: patience=2490767 unique
try c1 0: patience=680822 unique
op 1: at=2 commands=4 kind=alter kind.1=stream kind.2=key kind.3=alter
op 2: upgrades at=3 commands=4
crash n3 0: down=575299
aim n1 elected 0: fault=deaf for=365827 late after=3991
op c3 1: time=266573 kind=delete-topic patience=1403841
op c1 1: time=267119 kind=delete-topic patience=2356582
op 3: commands=3 kind=once kind.1=stream kind.2=once
nemesis 7: kind=full-snapshot after=14047 node=3
op 4: commands=2 kind=key kind.1=member
change 5: wish=replace machine
crash n2 0: down=727814
op 5: at commands=3
aim n1 configuration 0: fault=replay for=108459 late after=2679
op 6: at=3 commands=2
nemesis 14: kind=bridge after=45887 node sides=2497081044792078825 network.1=3753927
op 8: at=3 commands=3
op 9: at=3 commands=3
op 10: at commands=2 kind=place
nemesis 20: kind=isolate after=27558 node network=2 network.1=866904
op 11: upgrades at
crash n2 1: down=551508
op 12: at=2 commands=2 kind=key kind.1=alter
nemesis 24: kind=stale-leader after=5353
op 13: at commands=3
nemesis 26: kind=pause after=24915 node
op 14: at=3
reply c3 1: again-after=32902
op 17: at commands=4 kind=place kind.1=place kind.2=place kind.3=place
nemesis 34: kind=full-majority after=24630 node=2 room=29150 room.1=4780 room.2=7097
try c3 1: at
op 18: at=3 commands=2
op 19: at commands=4 kind=stream kind.1=place kind.2=stream kind.3=expire
op 20: at=3
try c3 2: at=3 again-after=313572
nemesis 41: kind=dam after=5762 node=2
op 21: at commands kind=place
op 22: at=3 commands
try c3 3: patience=1248568 unique
op 24: at=3
nemesis 49: kind=replay after=34072
nemesis 51: kind=full-restart after=29175 node room=19208
crash n2 2: down=523228
op 26: at=2 commands kind=stream
nemesis 52: kind=slow-link after=45038
reply c1 1: again-after=179250
nemesis 53: kind=pause after=1030 process=195027
op 27: at=3 commands
op 28: at
try c1 1: patience=2495531
op 29: commands kind=alter
op 30: upgrades at=3 commands
crash n1 0: down=180693
op 31: at=3 commands=3
op 32: at=3 commands=3
change 33: wish=everybody
op 33: commands=2 kind=schema kind.1=stream
nemesis 67: kind=full-majority after=49177 node=3 room=32807 room.1=19365 room.2=53079
op 34: at=3 commands=2
op 35: at commands=2 kind.1=stream
op 37: at commands kind=report
op 38: at commands=4 kind=reap kind.1=schema kind.2=schema kind.3=place
op 39: at=3
op 40: commands=3 kind.2=stream
nemesis 80: kind=power-loss after=9768
crash n1 1: down=309990
op 41: at=2 commands=2 kind.1=report
change 42: wish=everybody
op 42: at=3 commands
op 43: at=3 commands=2
op 44: at=2 commands=3 kind=stream kind.1=expire kind.2=once
op 45: at=3 commands=3
aim n1 elected 1: fault=leader-with-old-voters for=322685
op 46: commands=4 kind=stream kind.1=session kind.3=reap
op 47: at=2 commands=4 kind=key kind.1=alter kind.2=place kind.3=session
nemesis 95: kind=full-vote after=1173 room=2833 room.1=2665 room.2=664 stands=549822
op 48: at=2 commands kind=link
op 49: at=2 commands kind=place
op 50: at commands=2 kind.1=expire
op 51: at commands=2 kind=alter kind.1=reap
nemesis 102: kind=full-leader after=8088 node=2 room=44333
op 52: at commands=4 kind=alter kind.1=stream kind.2=expire kind.3=stream
aim n3 elected 0: fault=pause for=513504
op 54: at commands
op 55: at=3 commands=2
change 56: wish=promote
nemesis 110: kind=pause after=15899 node process=119716
nemesis 112: kind=power-loss after=17571
crash n1 2: down=352597
op 57: at=3
nemesis 115: kind=pause after=4710 node=2 process=391281
try c2 1: again-after=14991
try c2 2: at=2 patience=981423
op 58: at commands=4 kind.1=key kind.2=key kind.3=stream
change 59: wish=replace
op 59: at commands kind=key
nemesis 118: kind=full-restart after=9114
op 60: commands=2 kind.1=stream
op 61: at=3 commands=2
op 62: at=3 commands
change 63: wish=promote
op c2 1: time=6222456 kind=delete-topic at=2 patience=728248
op c2 2: time=6230448 kind=create-topic at patience=812046
op c2 3: time=6260209 kind=delete-topic at=3 again-after=37895
nemesis 125: kind=full-restart after=39060 node=2 room=3423
crash n3 1: down=390438
try c2 3: at=2 again-after=40946
op 63: at
try c2 4: patience=2093240 unique
op 64: commands=3 kind=stream kind.1=key kind.2=stream
nemesis 129: kind=cut-one-way after=28670 node=2 network.1=227779
op 65: commands=3 kind=expire kind.1=stream kind.2=stream
op 66: commands
nemesis 133: kind=full-majority after=49514 room=45527 room.1=16593 room.2=31116
op 67: commands=2 kind=place kind.1=member
op c2 4: time=6718395 kind=delete-topic at=3 again-after=24179
try c2 5: patience=1767558
op c2 5: time=6743140 kind=delete-topic at=2 patience=1518461
op c2 6: time=6744182 kind=delete-topic at=2 patience=1795010
op c2 7: time=6745224 kind=delete-topic at=3 again-after=61117
op 68: commands kind=place
nemesis 136: kind=slow-link after=30630 node
try c2 6: at=3 again-after=34509
try c2 7: at=3 again-after=81381
op 69: at=2 commands=4 kind=place kind.1=session kind.2=report kind.3=once
try c2 8: patience=1104405 unique
op c2 8: time=6924265 kind=create-topic at=3 again-after=16643
try c2 9: at patience=1845373 unique
reply c2 8: again-after=101235
op 70: at=2
try c2 10: at patience=1218111 unique
reply c2 9: again-after=65808
op 71: at=3
nemesis 142: kind=power-loss after=29046 node=3
try c2 11: patience=2062892
reply c2 10: again-after=38519
crash n4 0: down=281802
try c2 12: at=3 again-after=36827
try c2 13: at=3 again-after=35776
op 72: at=2 commands kind=once
try c2 14: at=2 patience=514555 unique
reply c2 11: again-after=83723
op 73: at=2 commands=2 kind=once kind.1=key
try c2 15: patience=567569
reply c2 12: gives-up
op c2 9: time=7311155 kind=create-topic at=3 again-after=95108
op 74: at=3 commands=3
change 75: wish=hand-over
try c2 16: at=2 patience=1691928 unique
reply c2 13: again-after=39880
try c2 17: at=2 patience=2071972 unique
reply c2 14: gives-up
op c2 10: time=7446938 kind=delete-topic at=3 again-after=48861
try c2 18: at=2 patience=1275120 unique
op c2 11: time=8664215 kind=create-topic at=2 patience=313241
op 75: at commands=3 kind=reap kind.1=place kind.2=report
nemesis 151: kind=stale-leader after=17075 node=2
try c3 4: at=3 again-after=71611
op 76: commands=2 kind=once kind.1=member
try c3 5: at=2 patience=1704631 unique
op 78: at commands=3 kind=place
op 79: at=3 commands=4
op c3 2: time=8168106 kind=create-topic at=2 patience=814117
op 80: at=2
change 82: wish=promote
op c3 3: time=8170243 kind=create-topic patience=567759
op c3 4: time=8171181 kind=create-topic at=2 patience=820026
op c3 5: time=8554783 kind=create-topic at patience=2497035
op 82: at=3 commands=3
nemesis 164: kind=pause after=24509 node=2 process=287384
op 83: commands=4 kind=stream kind.1=once kind.2=place kind.3=link
op 84: at
op 85: commands=2 kind=link kind.1=place
op c3 6: time=8561130 kind=delete-topic at=3 again-after=16675
try c3 6: patience=488512
op c3 7: time=8585230 kind=create-topic at=3 again-after=104407
op 86: at commands kind=stream
nemesis 172: kind=cut-one-way after=27821 node=3 network=2 network.1=416752
op c2 12: time=8668021 kind=delete-topic patience=974734
op c2 13: time=8670887 kind=create-topic at patience=828758
op c2 14: time=8674550 kind=barrier at=3 again-after=59457
try c3 7: patience=2354976 unique
op c3 8: time=8693327 kind=create-topic at patience=2373713
op c3 9: time=8698310 kind=create-topic at patience=2322403
op 87: at commands=2 kind=report kind.1=schema
change 88: wish=replace machine
crash n2 3: down=365436
try c2 19: at=3 again-after=63311
try c2 20: at=2 patience=2027793
op c2 15: time=8798270 kind=delete-topic at=2 patience=901670
op c2 16: time=8800583 kind=barrier patience=796128
op 88: commands=3 kind=report kind.1=report kind.2=alter
aim n3 configuration 2: fault=leader-with-old-voters for=318591 late after=2154
op c2 17: time=8801059 kind=delete-topic at again-after=288969
op 89: at=3
nemesis 178: kind=cut-one-way after=3336 network.1=750526
op 90: commands=2 kind=once kind.1=link
try c2 21: patience=763276
op c2 18: time=9185118 kind=delete-topic patience=2452547
op 91: at=2 commands=2 kind=report
op c2 19: time=9189336 kind=delete-topic at=3 again-after=31970
op 92: at=3 commands=4
change 93: wish=everybody
try c2 22: at=3
nemesis 185: kind=dam after=23005 node
aim n4 configuration 0: fault=deaf for=359384 late after=746
op 93: at=3 commands=4 kind.2=alter kind.3=place
try c1 2: at=3 patience=1844334 unique
op 94: at
aim n4 forward 6: fault=stall for=183350 late after=395
op 95: at=2 commands=2 kind=link
op c2 20: time=9778102 kind=barrier patience=2109287
op 96: commands=2 kind=place kind.1=schema
nemesis 193: kind=replay after=16187 node=3
op 97: at=2
op c2 21: time=9778578 kind=create-topic at=3 patience=2333448
op 98: at=2 commands=3 kind=once kind.1=alter kind.2=report
op 99: at=3
aim n4 restore 4: fault=disk-error for=332177
op 100: commands=2
nemesis 201: kind=full-leader after=40027 node=3
op c2 22: time=10426769
op 101: commands=4
op 102: commands=4
