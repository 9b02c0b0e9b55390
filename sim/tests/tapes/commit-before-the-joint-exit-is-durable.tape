holdfast-tape 1
# property disk-images
# showed t4.i144 is committed, but only 1 of 2 disks have it
# found by seed 1152921504607849218 of profile default
# A false alarm: the sole new voter commits before its entry that ends the joint phase is durable.
profile default
setup: disk-latency=300 clients=3
setup 2: window-messages
change: plays machines=4
op c1 0: time=4432467
op c2 0: time=1215276 at again-after=14742
op c3 0: time=1109126 at=3 again-after=45691
op: plays at-once=4 writes-behind history
nemesis 10: kind=full-vote after=1153 node=3 for=800620
nemesis 17: kind=kill after=26689 node
crash n2 0: down=411823
op 10: commands key
nemesis 20: kind=kill after=36822 node=3
op 11: commands=3 kind=once kind.1=alter key history-commands=3
op c3 1: time=1997345 kind=create-topic
op c2 1: time=1347434 kind=put at again-after=25554
op c2 2: time=1420772 kind=put key at=3 again-after=39137
op c2 3: time=1463587 kind=create-topic key at=2 again-after=35240
op c2 4: time=1502040 kind=put key at again-after=108195
nemesis 31: kind=power-loss after=8067
op c2 5: time=1878606 kind=put key at again-after=278653
op c3 2: time=2000779 kind=put key at=2 again-after=75126
op c3 3: time=2156340 kind=cas key at=3 again-after=45885
op c2 7: time=2417838 kind=put key at again-after=71172
op c3 5: time=2378340 kind=put key at=2 again-after=255203
nemesis 49: kind=kill after=41381
op c2 8: time=2491059 kind=put at=3 again-after=37531
crash n1 1: down=454249
op c3 6: time=3213075 kind=create-topic key at=2 again-after=46735
op c2 9: time=3161906 kind=delete key at=3 again-after=398976
op 30: commands=3 kind=stream kind.1=place kind.2=place history-commands
op 31: commands=4 key=2 kind.1=member kind.2=expire kind.3=alter history-commands=3
op c3 9: time=3792024 kind=put key at again-after=49923
op c2 10: time=4277324 kind=put key
op c3 10: time=4062919 kind=cas key at again-after=17452
op c3 11: time=4160939 kind=delete-topic key at=2 again-after=117245
op c2 11: time=4280114 kind=put key
op c3 12: time=4647772 kind=put
op c2 12: time=4283403 kind=put at again-after=16036
job n1 persist 32: takes=1361
op 43: commands=2 kind=delete kind.1=place history-commands=3
op c2 13: time=4300830 kind=put key
op c2 14: time=4305788 kind=put key at=3 again-after=38450
op c2 16: time=9908192 kind=put
op 44: history-commands
op c1 1: time=4436834 kind=create-topic
op c1 2: time=4439470 kind=put key at again-after=24026
op c1 3: time=4720929 kind=put
op c3 13: kind=delete
op c3 14: kind=put
op c3 16: kind=put
op c3 17: kind=cas
op c3 18: time=8454850 kind=delete-topic
op c1 4: kind=cas
op c1 5: kind=cas
op c1 6: kind=delete
op c1 7: kind=put
op c1 8: kind=cas
op c1 9: kind=cas
op c1 10: kind=delete
op c1 11: kind=put
op c1 12: kind=create-topic
op c1 13: kind=create-topic
op c1 14: kind=create-topic
op c1 15: kind=put
op c1 16: time=9188917 kind=put
op 56: commands=3
nemesis 114: kind=full-vote for=2134029
op 62: commands=2
change 63: wish=everybody
crash n4 2: down=728804
change 64: wish=remove
crash n4 3: down=3847782
op 78: commands=3
op 79: commands history-commands
op 80: commands=2
op 81: commands=3 history-commands=2
op c3 19: kind=delete
op c3 20: kind=delete-topic
op c3 21: kind=delete
op c3 22: kind=put
op c3 23: kind=cas
op c3 24: kind=put
op c3 25: kind=delete-topic
op c3 26: kind=put
op c3 27: kind=create-topic
op c3 28: kind=put
op c3 29: kind=cas
op c3 30: kind=delete
op c3 31: kind=put
op 86: commands=2 history-commands=2
op 90: history-commands=2
op c1 17: kind=put
op c1 18: kind=put
op c1 19: kind=delete-topic
op c1 20: kind=put
op c1 21: kind=put
op c1 22: kind=cas
op c1 24: kind=delete
op c1 26: kind=delete
op c1 27: kind=put
op c1 28: kind=delete
op c1 29: kind=cas
op c1 30: kind=cas
op c1 31: kind=put
change 93: wish=remove
change 94: wish=promote
op 96: history-commands=3
op 99: commands history-commands
op c2 18: kind=delete
op c2 20: kind=put
op c2 21: kind=create-topic
op 107: commands=4
op 112: at=3 history-commands=2
change 113: wish=remove
job n1 persist 116: takes=3005
job n4 persist 4: takes=3838
job n1 persist 117: takes=3371
aim n1 log-write 115: fault=crash
crash n1 2: down=612228
nemesis 236: kind=kill after=19499
