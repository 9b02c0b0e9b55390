holdfast-tape 1
# A log that has filled the disk gets its snapshot, although an export has left that a few bytes short.
profile default
setup: turn=12000335 on-keys on-topics on-access nodes=2 disks=volume full-percent=100
  contents=mixed status operations history snapshot-entries=30 kept-entries log-kib=8
  seed=4641381057175732167 prepared moves network-micros=5000 disk-micros=2000 lag-node lag=blocking
  lag-micros=80000 segment-kib=256 wait-fault=late-commit write-timeout-ms=5000 scrub-mib=64
  ready-entries=30 ready-micros=1000000 cache-bytes=65536 chunk-bytes=16384
op c20 0: after-commits
op c21 4296: kind=list_keys node=58 caller=52 target=33 variant=271
op c21 4297: kind=renew_key node=35 caller=2 target=19 variant=549 timed
op c21 4298: kind=renew_key node=12 caller=45 target=4 variant=215 timed
op c21 4299: kind=batch node=5 caller=44 target=59 variant=543 timed
op c21 4300: kind=put node=9 caller=11 target=47 variant=808 timed
op c21 4301: kind=watch node=24 caller=31 target=21 variant=521 timed
op c25 0: delete=4 idle=3
op c25 44: kind=delete node=4 caller=19 target variant=295 timed
op c22 0: replace_cursor=4 drop_cursor=0 trash=0 trash_moved=0 lease=0
op c22 263: kind=replace_cursor node=41 caller=15 target=47 variant=759
op c32 0: renew_key=4 batch=0 idle=0
op c32 263: kind=delete node=41 caller=34 target=35 variant=106
op c33 0: idle=3
op c33 300: kind=get node=39 caller=51 target variant=486 timed
op c36 378: kind=alter_topic node=20 caller=8 target=14 variant=448 timed
op c37 0: list_schemas=0 schema=4 idle=3
op c37 191: kind=partitions node=30 caller=37 target=10 variant=275
op c38 59: kind=confirm node=5 caller=20 target=12 variant=84 timed
op c42 0: set_roles=0 remove_role=4 log_in=0
op c42 350: kind=remove_role node=3 caller=22 target=40 variant=224 timed
op c45 0: nodes=4 rebalance_plan=4 repair_plan=0 endpoints=0 leader=0
op c45 44: kind=status node=41 caller=14 target=53 variant=432 timed
nemesis: power-loss-inside-a-job=4 cut-one-link=4 stall-streams=4 disk-error=0
nemesis 6: kind=stall-streams node=5 caller=58 target=49 variant=734 timed
op c21 4320: kind=alter_topic node=26 caller=34 target=50 variant=795 timed
op c21 4321: kind=describe_topic node=37 caller=29 target=12 variant=498 timed
op c21 4322: kind=list_links node=2 caller=28 target=58 variant=745
op c21 4323: kind=link node=7 caller=35 target=36 variant=161 timed
op c21 4324: kind=partitions node=23 caller=5 target=6 variant=509 timed
op c21 4325: kind=confirm node=34 caller=29 target=34 variant=528 timed
op c33 301: kind=get node=43 caller=30 target=44 variant=305 timed
op c42 351: kind=remove_role node=13 caller=48 target=15 variant=532
op c37 194: kind=schema node=3 caller=54 target=5 variant=396 timed
op c32 264: kind=renew_key node=57 caller=59 target=8 variant=748 timed
op c22 264: kind=replace_cursor node=29 caller=19 target=53 variant=281 timed
op c42 352: kind=set_role node=4 caller=55 target=6 variant=350 timed
op c33 302: kind=get node=44 caller=22 target=20 variant=538 timed
op c22 265: kind=replace_cursor node=25 caller=32 target=43 variant=116 timed
op c32 265: kind=transact node=47 caller=21 target=18 variant=800 timed
op c45 45: kind=status node=26 caller=28 target=44 variant=190 timed
op c42 353: kind=roles node=30 caller=23 target=6 variant=817 timed
op c33 303: kind=get node=34 caller=50 target=7 variant=363 timed
op c42 354: kind=add_user node=38 caller=44 target=5 variant=322 timed
op c22 266: kind=replace_cursor node=38 caller=57 target=34 variant=579 timed
op c32 266: kind=renew_key node=16 caller=21 target=13 variant=816
op c33 304: kind=get node=36 caller=28 target=25 variant=53 timed
op c38 61: kind=confirm node=39 caller=47 target=20 variant=803 timed
op c42 355: kind=remove_role node=16 caller=45 target=25 variant=275
op c33 307: kind=get node=51 caller=32 target=5 variant=657 timed
op c32 267: kind=put node=46 caller=15 target=24 variant=62 timed
op c22 267: kind=replace_cursor node=6 caller=27 target=39 variant=91 timed
op c25 46: kind=grow node=35 caller=38 target=26 variant=515 timed
op c42 356: kind=set_role node=53 caller=23 target=54 variant=770 timed
op c37 195: kind=partitions node=44 target=53 variant=375
op c22 268: kind=replace_cursor node=2 caller=55 target=35 variant=572 timed
op c32 268: kind=transact node=30 caller=12 target=24 variant=249 timed
op c42 357: kind=set_password node=6 caller=10 target=31 variant=753
op c42 358: kind=add_user node=7 caller=18 target=38 variant=190
op c22 269: kind=replace_cursor node=44 caller=10 target=6 variant=229 timed
op c32 269: kind=delete node=5 caller=57 target=22 variant=745 timed
op c37 196: kind=list_links node=12 caller=7 target=37 variant=110 timed
op c42 359: kind=remove_role node=42 caller=29 target=49 variant=800
op c33 308: kind=get node=50 caller=58 target=57 variant=367 timed
op c32 270: kind=renew_key node=42 caller=27 target=14 variant=703 timed
op c22 270: kind=replace_cursor node=39 caller=32 target=26 variant=455 timed
op c42 360: kind=add_token node=4 caller=56 target=33 variant=495 timed
op c33 310: kind=get node caller=16 target=58 variant=483 timed
op c37 197: kind=list_topics node=45 caller=54 target=27 variant=104 timed
op c22 271: kind=replace_cursor node=44 caller=8 target=39 variant=139 timed
op c32 271: kind=put node=35 caller=24 target=55 variant=338
nemesis 7: kind=pause node=19 caller=54 target=31 variant=410
op c45 47: kind=next_step node=54 caller=6 target=50 variant=146 timed
op c42 361: kind=remove_role node=6 caller=28 target=9 variant=546 timed
op c42 362: kind=remove_token node=58 caller=28 target=48 variant=647 timed
op c37 198: kind=partitions node=39 caller=3 target=33 variant=757 timed
op c22 272: kind=replace_cursor node=59 caller=35 target=39 variant=143 timed
op c32 272: kind=renew_key node=51 caller=52 target=56 variant=658 timed
op c33 311: kind=list_keys node=19 caller=42 target=3 variant=517 timed
op c42 363: kind=remove_token node=44 caller=9 target=47 variant=478 timed
op c22 273: kind=replace_cursor node=16 caller=9 target=22 variant=282 timed
op c32 273: kind=delete node=23 caller=55 target=17 variant=811 timed
op c33 312: kind=get node=13 caller=10 target=3 variant=698 timed
op c37 199: kind=schema node=34 caller=38 target=48 variant=367 timed
op c42 364: kind=add_user node=28 caller=37 target=53 variant=511 timed
op c33 313: kind=get node=16 caller=55 variant=738
op c22 274: kind=replace_cursor node=20 caller=22 target=27 variant=438 timed
op c32 274: kind=transact node=26 caller=43 target=56 variant=628
op c42 365: kind=users node=18 caller=27 target=35 variant=489 timed
op c37 200: kind=schema node=45 caller=38 target=15 variant=681 timed
op c42 366: kind=remove_role node=49 caller=38 target=58 variant=717
op c33 314: kind=list_keys node=40 caller=16 target=40 variant=36 timed
op c22 275: kind=misplace node=16 caller=39 target=21 variant=185 timed
op c32 275: kind=delete_prefix node=23 caller=52 target=39 variant=401 timed
op c38 62: kind=confirm node=16 caller=35 target=46 variant=274 timed
op c42 367: kind=set_role node=28 caller target=4 variant=135 timed
op c33 315: kind=list_keys node=50 caller=42 target=51 variant=343 timed
op c22 276: kind=replace_cursor node=49 caller=39 target=44 variant=789 timed
op c32 276: kind=renew_key node=13 caller=48 target=56 variant=557
op c37 201: kind=link node=15 caller=58 target=36 variant=108 timed
op c42 368: kind=remove_token node=20 caller=21 target=48 variant=817 timed
op c33 316: kind=get node=55 caller=38 target=59 variant=436 timed
op c22 278: kind=replace_cursor node=45 caller=53 target=15 variant=741 timed
op c32 277: kind=renew_key node=40 caller=47 target=25 variant=583 timed
op c42 369: kind=set_role node=11 caller=19 target=37 variant=407 timed
op c25 51: kind=rewrite node=33 caller=25 target=42 variant=772 timed
op c37 202: kind=link node=34 caller=15 target=20 variant=366 timed
op c33 318: kind=get node=57 caller=57 target=18 variant=573 timed
op c42 370: kind=remove_user node=23 caller=31 target=24 variant=793 timed
op c32 278: kind=renew_key node=50 caller=20 target=43 variant=188 timed
op c42 371: kind=tokens node=9 caller=33 target=49 variant=105 timed
op c37 203: kind=schema node=16 caller=15 target=18 variant=768 timed
op c22 279: kind=replace_cursor node=38 caller=32 target=46 variant=104 timed
op c32 279: kind=renew_key node=54 caller=54 target=35 variant=777 timed
op c33 319: kind=list_keys node=24 caller=15 target=37 variant=722 timed
op c42 372: kind=set_role node=46 caller=13 target=18 variant=258 timed
op c22 280: kind=replace_cursor node=27 caller=26 target=40 variant=54 timed
op c32 281: kind=transact node=4 caller=47 target=45 variant=831 timed
op c38 63: kind=confirm node=45 caller target=4 variant=387 timed
op c42 373: kind=may_set_password node=48 caller=11 target=3 variant=598
op c33 320: kind=get node=2 caller=48 target=17 variant=557 timed
op c37 204: kind=describe_topic node=11 caller=7 target=23 variant=285 timed
op c42 374: kind=remove_role node=23 caller=24 target=40 variant=201 timed
op c33 321: kind=list_keys node=30 caller=20 variant=504
op c22 281: kind=replace_cursor node=23 caller=59 target=40 variant=106 timed
op c37 205: kind=describe_topic node=6 caller=13 target=25 variant=294 timed
op c42 375: kind=add_token node=3 caller=35 target=14 variant=509 timed
op c33 322: kind=get node=5 caller=21 target=53 variant=427 timed
op c32 282: kind=put node=59 caller=54 target=8 variant=183
op c22 282: kind=advance_cursor node=40 caller=44 target=35 variant=781 timed
op c42 376: kind=add_token node=12 caller=11 target=3 variant=404 timed
op c33 323: kind=get node=18 caller=6 target variant=202 timed
op c37 206: kind=schema node=57 caller target=28 variant=400 timed
op c22 283: kind=replace_cursor node=43 caller=45 target=18 variant=68 timed
op c32 283: kind=renew_key node=57 caller=36 target=12 variant=375 timed
op c45 48: kind=nodes node=6 caller=23 target=24 variant=105
op c42 377: kind=users node=57 caller=11 target=26 variant=277
op c33 324: kind=get node=12 caller=50 target variant=427 timed
op c42 378: kind=add_user node=36 caller=32 target=50 variant=489 timed
op c32 284: kind=transact node=10 caller=17 target=21 variant=224 timed
op c22 284: kind=replace_cursor node=33 caller=2 target=32 variant=274
op c37 207: kind=schema node=18 caller=5 target=22 variant=58 timed
op c33 325: kind=get node=47 caller=25 target=15 variant=210 timed
op c38 64: kind=confirm node=2 caller=58 target=20 variant=407 timed
op c42 379: kind=users node=35 caller=5 target=25 variant=407 timed
op c22 285: kind=advance_cursor node=44 caller=51 target=27 variant=102 timed
op c32 285: kind=renew_key node=5 caller=46 target=14 variant=805 timed
op c42 380: kind=set_password node=24 caller=37 target=56 variant=729 timed
op c33 326: kind=get node=43 caller=38 target=50 variant=602 timed
op c37 208: kind=partitions node=32 caller=38 target=18 variant=149 timed
op c22 286: kind=replace_cursor node=14 caller=4 variant=159
op c32 286: kind=put node=29 caller=46 target=36 variant=265 timed
op c42 381: kind=add_user node=21 caller=48 target=8 variant=713 timed
op c33 327: kind=get node=50 caller=15 target=50 variant=419 timed
op c42 382: kind=remove_token node=36 caller=15 target=55 variant=654 timed
op c22 287: kind=advance_cursor node=28 caller=42 target=13 variant=615 timed
op c32 287: kind=renew_key node=46 caller=35 target=34 variant=51
op c37 209: kind=describe_topic node=43 caller=40 target=5 variant=585 timed
op c33 328: kind=get node=44 caller=11 target=42 variant=769 timed
op c42 383: kind=set_password node=6 caller=55 target=43 variant=60 timed
op c33 329: kind=get node=35 target=47 variant=164 timed
op c32 288: kind=transact node=40 caller=41 target=44 variant=144 timed
op c22 288: kind=advance_cursor node=50 caller=27 target=32 variant=571 timed
op c42 384: kind=tokens node=45 caller=46 target=41 variant=63 timed
op c37 210: kind=schema node=35 caller=40 target=44 variant=836
op c33 330: kind=get node=38 caller=56 target=47 variant=572 timed
op c22 289: kind=replace_cursor node=13 caller=54 target=49 variant=715
op c32 289: kind=transact node=40 target=10 variant=581 timed
op c45 49: kind=exposition node=58 caller=19 target=34 variant=351 timed
op c38 68: kind=confirm node=16 caller=11 target=29 variant=291 timed
op c42 385: kind=set_role node=6 caller=40 target=21 variant=629 timed
op c33 331: kind=list_keys node=40 caller=52 target=27 variant=74
op c37 211: kind=schema node=28 caller target=42 variant=89
op c42 386: kind=remove_role node=40 caller=19 target=12 variant=396 timed
op c22 290: kind=replace_cursor node=16 caller=52 target=45 variant=86 timed
op c32 290: kind=put node=20 caller=9 target=21 variant=431 timed
op c42 387: kind=remove_role node=28 caller=42 variant=274
op c33 332: kind=get node=4 caller=42 target=42 variant=235
op c32 291: kind=put node=33 caller=36 target=5 variant=390 timed
op c22 291: kind=advance_cursor node=10 caller=33 target=26 variant=609 timed
op c37 212: kind=schema node=41 caller=9 target=24 variant=215 timed
op c42 388: kind=remove_role node caller=40 target=45 variant=214
op c33 333: kind=get node=31 caller=11 target=10 variant=80 timed
op c22 292: kind=replace_cursor node=7 caller=42 target=57 variant=168 timed
op c32 292: kind=delete node=23 caller=26 target=48 variant=146 timed
op c42 389: kind=set_strangers node caller=15 target=42 variant=94
op c33 334: kind=get node=19 caller=28 target=11 variant=190
op c37 213: kind=schema node=50 caller=10 target=8 variant=196 timed
op c42 390: kind=remove_user node=21 caller=20 target=36 variant=742 timed
op c32 293: kind=renew_key node=33 caller=44 target=8 variant=66 timed
op c22 293: kind=replace_cursor node=11 caller=5 target variant=200 timed
op c33 335: kind=get node=35 caller=41 target=46 variant=553 timed
op c42 391: kind=set_role node=10 caller=33 target=18 variant=157
op c37 215: kind=list_topics node=53 caller=15 target=42 variant=126 timed
op c22 294: kind=replace_cursor node=54 caller=59 variant=636 timed
op c32 294: kind=renew_key node=16 caller=34 target=51 variant=26 timed
op c33 336: kind=get node=19 caller=42 target=14 variant=699
op c42 392: kind=add_token node=51 caller=55 target=2 variant=25 timed
op c33 337: kind=list_keys node=24 caller=45 target=47 variant=648 timed
op c22 295: kind=replace_cursor node=51 caller=7 target=5 variant=607 timed
op c32 295: kind=transact node=41 caller=47 target=58 variant=267 timed
op c45 56: kind=replica_summary node=59 caller=16 target=19 variant=839 timed
op c42 393: kind=add_user node=12 caller=33 target=11 variant=597
op c42 394: kind=set_role node=29 caller=45 target=38 variant=761 timed
op c33 339: kind=list_keys node=26 caller=54 target=16 variant=398 timed
op c22 296: kind=replace_cursor node=37 caller=55 target=23 variant=592 timed
op c32 296: kind=delete node=47 caller=10 target=46 variant=292 timed
op c42 395: kind=tokens node=22 caller=42 target=36 variant=88 timed
op c37 216: kind=schema node=9 caller=24 target=34 variant=533 timed
op c22 297: kind=replace_cursor node=53 caller=36 target=33 variant=780
op c32 297: kind=renew_key node=48 caller=21 target=29 variant=727 timed
op c42 396: kind=remove_role node=56 caller=54 target=31 variant=245 timed
op c33 340: kind=get node=15 caller=14 target=38 variant=359 timed
op c22 298: kind=replace_cursor node=7 caller=15 target=18 variant=507 timed
op c32 298: kind=put node caller=11 target=31 variant=301 timed
op c37 217: kind=partitions node=29 caller target=19 variant=579 timed
op c42 397: kind=may_set_password node=48 caller=52 target=28 variant=371 timed
op c33 341: kind=get node=19 caller=16 target=57 variant=600 timed
op c42 398: kind=remove_user node=34 caller=4 target=36 variant=839 timed
op c22 299: kind=advance_cursor node=39 caller=12 target=18 variant=715 timed
op c32 299: kind=renew_key node=11 caller=22 target=59 variant=55 timed
op c33 342: kind=get node=57 caller=49 target=20 variant=775
op c37 218: kind=list_links node=15 caller=48 target=23 variant=740 timed
op c42 399: kind=set_password node=50 caller=37 target=34 variant=408 timed
op c22 300: kind=replace_cursor node=16 caller=51 target=33 variant=2 timed
op c32 300: kind=renew_key node=10 caller=56 target=7 variant=49
op c33 344: kind=get node=47 caller=58 target=53 variant=337
op c42 400: kind=set_password node=13 caller=2 target=50 variant=601 timed
op c37 219: kind=schema node=36 caller=28 target=43 variant=505 timed
op c22 301: kind=replace_cursor node=32 caller=49 target=29 variant=785 timed
op c32 301: kind=renew_key node=42 caller=24 target=15 variant=134 timed
op c42 401: kind=remove_role node=41 caller=9 target=58 variant=165 timed
op c42 402: kind=remove_role node=37 caller=17 target=47 variant=96
op c33 345: kind=get node=10 caller=36 target=38 variant=467 timed
op c32 302: kind=transact node=18 caller=34 target variant=466 timed
op c22 302: kind=discard node=48 caller=39 target=22 variant=250 timed
op c37 220: kind=list_topics node=21 caller=12 target=31 variant=737 timed
op c42 403: kind=tokens node=46 caller=31 target=41 variant=256 timed
op c33 346: kind=get node=24 caller=9 target=23 variant=686 timed
op c22 303: kind=replace_cursor node=21 caller=39 target=19 variant=571
op c32 303: kind=transact node=15 caller=7 target=40 variant=783
op c42 404: kind=add_user node=34 caller=21 target=51 variant=251 timed
op c37 221: kind=describe_topic node=14 caller=14 target=22 variant=809 timed
op c33 347: kind=list_keys node=57 caller=45 target=19 variant=780 timed
op c32 304: kind=delete node=12 caller=58 target=25 variant=609 timed
op c22 304: kind=replace_cursor node=29 caller=2 target=48 variant=556
op c42 405: kind=remove_role node=47 caller=48 target=27 variant=330 timed
op c33 348: kind=get node=57 caller=43 target=18 variant=735 timed
op c42 406: kind=remove_user node=47 caller=24 target=15 variant=162 timed
op c37 222: kind=list_topics node=24 caller=6 target=54 variant=310 timed
op c22 305: kind=misplace caller=28 target=11 variant=334 timed
op c32 305: kind=renew_key node=9 caller=29 target=17 variant=287
op c33 349: kind=get node=31 caller=38 target=5 variant=537 timed
op c42 407: kind=set_role node=32 caller=56 target=25 variant=136 timed
op c22 306: kind=advance_cursor node=44 caller=8 target=49 variant=219 timed
op c32 306: kind=delete node=8 caller=21 target variant=314 timed
op c37 223: kind=partitions node=27 caller=48 target=41 variant=112
op c42 408: kind=add_token node=11 caller=16 target=11 variant=358 timed
op c33 350: kind=list_keys node=43 caller=28 target=49 variant=7 timed
op c32 307: kind=delete node=32 caller=30 target=44 variant=63 timed
op c22 307: kind=replace_cursor node=26 caller=36 target=6 variant=328 timed
op c38 69: kind=confirm node=58 caller=47 target=25 variant=232 timed
op c42 409: kind=set_password node=35 caller=49 target=8 variant=79 timed
op c33 351: kind=get node=59 caller=48 target=47 variant=293 timed
op c37 225: kind=list_links node=21 caller=20 target=55 variant=480 timed
op c42 410: kind=set_role node=3 caller=36 target=43 variant=218 timed
op c25 52: kind=export-slowly node=41 caller=52 target=8 variant=237 timed
op c32 308: kind=put node=34 caller=38 target=36 variant=381 timed
op c22 308: kind=replace_cursor node=31 caller=41 target=22 variant=724 timed
op c33 353: kind=list_keys node=30 caller target=50 variant=57 timed
op c42 411: kind=remove_role node=3 caller=40 target=58 variant=356
op c22 309: kind=replace_cursor node=30 caller=33 target=2 variant=775 timed
op c32 309: kind=put node=21 caller=48 target=58 variant=314 timed
op c42 412: kind=remove_role node=6 caller=54 target=8 variant=482 timed
op c33 354: kind=list_keys node=51 caller=59 target=55 variant=9 timed
op c22 310: kind=replace_cursor node=56 caller=37 target=42 variant=162
op c32 310: kind=delete node=3 caller=32 target=48 variant=599 timed
op c42 413: kind=set_role node=42 caller=31 target=25 variant=803 timed
op c37 226: kind=describe_topic node=11 caller=13 target=57 variant=419 timed
op c33 355: kind=get node=23 caller=53 target=15 variant=6 timed
op c42 414: kind=add_token node=16 caller=29 target=21 variant=239 timed
op c22 311: kind=misplace node=42 caller target=31 variant=461 timed
op c32 311: kind=put node=52 caller=16 target=26 variant=262 timed
op c38 70: kind=confirm node=2 caller=12 target=54 variant=532
op c42 415: kind=remove_role node=56 caller=52 target=13 variant=392 timed
op c33 357: kind=get node=25 caller=38 target=10 variant=795 timed
op c37 227: kind=partitions node=29 caller=34 target=47 variant=242 timed
op c22 312: kind=create node=39 caller=35 target variant=146 timed
op c32 312: kind=renew_key node=47 caller=8 target=51 variant=285 timed
op c42 416: kind=remove_role node=22 caller=43 target=18 variant=588 timed
op c22 313: kind=advance_cursor node=6 caller=18 target=24 variant=834 timed
op c32 313: kind=renew_key node=24 caller=16 target=54 variant=824 timed
op c25 58: kind=delete node=6 caller=57 target=17 variant=431
op c42 417: kind=add_user node=56 caller=28 target=11 variant=274 timed
op c37 228: kind=schema node=46 caller=8 target=30 variant=237 timed
op c33 358: kind=get node=28 caller=20 target=43 variant=28 timed
op c42 418: kind=add_token node=52 caller=41 target=17 variant=126 timed
op c22 314: kind=replace_cursor node=19 caller=23 target=58 variant=110 timed
op c32 316: kind=put node=15 caller=10 target=54 variant=534 timed
op c33 359: kind=list_keys node=49 caller=33 target=24 variant=562 timed
op c37 229: kind=schema node=51 caller=24 target=28 variant=694 timed
op c42 419: kind=remove_role node=52 caller=8 target=22 variant=460 timed
op c22 315: kind=replace_cursor node=49 caller=30 target=25 variant=262 timed
op c33 361: kind=get node=12 caller=40 target=44 variant=263 timed
op c42 420: kind=users node=47 caller=16 target=54 variant=182 timed
op c37 230: kind=list_links node=54 caller=6 target=29 variant=89 timed
op c22 316: kind=replace_cursor node=35 caller=20 target=34 variant=359 timed
op c38 71: kind=confirm node=8 caller=44 target=35 variant=115 timed
op c42 421: kind=set_role node=12 caller=56 target=31 variant=640 timed
nemesis 8: kind=cut-one-link node=32 caller=44 target=10 variant=115 timed
op c42 422: kind=add_token node=20 caller=39 target=47 variant=370 timed
op c33 362: kind=get node=41 caller=3 target=48 variant=814 timed
op c22 317: kind=replace_cursor node=14 caller=43 target=51 variant=149 timed
op c32 317: kind=transact node=54 caller=43 target=8 variant=813 timed
op c37 231: kind=list_topics caller=54 target=19 variant=153 timed
op c42 423: kind=set_password node=32 caller=5 target=5 variant=797 timed
op c33 363: kind=list_keys node=48 caller=26 target=54 variant=125 timed
op c22 318: kind=discard node=45 caller=31 target=4 variant=37
op c32 318: kind=put node=25 caller=42 target=27 variant=751 timed
op c42 424: kind=set_password node=13 caller=47 target=50 variant=163 timed
op c33 365: kind=list_keys node=48 caller=59 target=43 variant=681 timed
op c37 232: kind=schema node=14 caller=56 target=3 variant=134 timed
op c22 319: kind=replace_cursor node=8 caller=18 target=58 variant=259
op c32 319: kind=put node=58 caller=59 target=42 variant=583
op c42 425: kind=users node caller=31 target=6 variant=647 timed
op c42 426: kind=remove_token node=37 caller=6 target=35 variant=425 timed
op c32 320: kind=renew_key node=20 caller=21 target=59 variant=21 timed
op c22 320: kind=replace_cursor node=3 caller=48 target=52 variant=671 timed
op c37 233: kind=partitions node=40 caller=13 target=30 variant=633 timed
op c33 366: kind=list_keys node=9 caller=50 target=52 variant=515 timed
op c38 76: kind=confirm node=37 caller=6 target=51 variant=809
op c42 427: kind=remove_token node=50 caller=46 target=48 variant=623 timed
op c22 321: kind=create node=14 caller=51 target=47 variant=375 timed
op c32 321: kind=renew_key node=30 caller=22 target=14 variant=258 timed
op c33 367: kind=list_keys node=57 caller=54 target=56 variant=37 timed
op c42 428: kind=set_role node=59 caller=45 target=15 variant=754 timed
op c37 234: kind=list_links node=59 caller=9 target=29 variant=776 timed
op c22 322: kind=advance_cursor node=12 caller=51 target=38 variant=544
op c32 322: kind=delete_prefix node=30 caller=8 target=6 variant=623 timed
op c42 429: kind=set_role node=42 caller=20 target=38 variant=806
op c33 368: kind=list_keys caller=12 target=9 variant=725
op c37 235: kind=partitions node=50 caller=32 target=41 variant=38 timed
op c42 430: kind=set_role node=15 caller=44 variant=54 timed
op c33 369: kind=get node=4 caller=8 target=8 variant=591
op c22 323: kind=replace_cursor node=42 caller=41 target=6 variant=142 timed
op c32 323: kind=renew_key node=37 caller target=22 variant=689
op c42 431: kind=add_user node=13 caller=36 target=21 variant=188 timed
op c33 370: kind=get node=21 caller=9 target=59 variant=486 timed
op c22 324: kind=discard node=15 caller=29 target=6 variant=340 timed
op c32 324: kind=transact node=52 caller=20 target=22 variant=405 timed
op c37 236: kind=link node=11 caller=9 target=44 variant=29 timed
op c42 432: kind=add_token node=11 caller=38 target=23 variant=312 timed
op c33 372: kind=list_keys node=36 caller=20 target=40 variant=470 timed
op c22 325: kind=replace_cursor node=7 caller=11 target=8 variant=584 timed
op c32 325: kind=renew_key node=40 caller=44 target=23 variant=137 timed
op c42 433: kind=set_role node=9 caller=42 target=7 variant=307 timed
op c37 237: kind=list_topics node=49 caller target=11 variant=479 timed
op c42 434: kind=set_role node=21 caller=39 target=53 variant=789 timed
op c22 326: kind=replace_cursor node=24 caller=17 target=14 variant=548 timed
op c32 327: kind=transact node=41 caller=41 target=43 variant=644 timed
op c33 373: kind=get node=10 caller=12 target=20 variant=241 timed
op c42 435: kind=remove_role node=3 caller=49 target=4 variant=746 timed
op c37 238: kind=list_links node=12 caller=3 target=22 variant=369 timed
op c22 327: kind=advance_cursor node=21 caller variant=559 timed
op c42 436: kind=set_role node=49 caller=11 variant=647 timed
op c33 374: kind=list_keys node=57 caller=32 target=5 variant=585 timed
op c22 328: kind=replace_cursor node=36 caller=47 target=56 variant=461 timed
op c32 328: kind=transact node=8 caller=8 target=22 variant=174 timed
op c42 437: kind=set_password node=2 caller=8 target=46 variant=22 timed
op c33 375: kind=get node=54 caller=32 target=15 variant=560
op c37 239: kind=schema node=56 caller=46 target=35 variant=418 timed
op c42 438: kind=whoami node=20 caller=24 target=21 variant=698 timed
op c22 329: kind=replace_cursor node=58 caller=58 target=55 variant=467
op c32 329: kind=renew_key node=30 caller=7 target=54 variant=761 timed
op c33 377: kind=list_keys node=50 caller=7 target=3 variant=576 timed
op c42 439: kind=set_password node=26 caller=36 target=5 variant=530 timed
op c37 240: kind=link node=58 caller=15 target=20 variant=738 timed
op c22 330: kind=advance_cursor node=30 caller=41 target=49 variant=103 timed
op c32 330: kind=put node=46 caller=15 target=48 variant=603 timed
op c42 440: kind=remove_user node=43 caller=56 target=3 variant=285 timed
op c33 378: kind=list_keys node=5 caller=11 target=14 variant=258 timed
op c22 331: kind=replace_cursor node=11 caller=49 target=28 variant=443
op c32 331: kind=transact node=28 caller=15 target variant=576
op c37 241: kind=describe_topic node=51 caller=35 target variant=151 timed
op c42 441: kind=set_role node=52 caller=4 target=17 variant=104
op c33 379: kind=get node=20 caller=22 target=14 variant=615 timed
op c42 442: kind=set_role caller=53 target=49 variant=71 timed
op c22 332: kind=discard node=49 caller=32 target=28 variant=822 timed
op c32 332: kind=put node=54 caller=15 target=58 variant=489 timed
op c37 242: kind=describe_topic node=27 caller=10 target=12 variant=13 timed
op c42 443: kind=remove_role node=50 caller=24 target=16 variant=351 timed
op c33 380: kind=get node=20 caller=50 target=49 variant=304 timed
op c22 333: kind=discard node=34 caller=16 target=37 variant=402
op c32 334: kind=transact node=29 caller=14 target=31 variant=674
op c42 444: kind=remove_token node=30 caller=45 target=35 variant=145
op c33 381: kind=get node=31 caller=34 target=38 variant=645 timed
op c37 243: kind=list_links node=48 caller=40 target=37 variant=24 timed
op c22 334: kind=discard node=26 caller=15 target=58 variant=606 timed
op c42 445: kind=set_role node=40 caller=10 target=38 variant=368 timed
op c33 382: kind=list_keys node=59 caller=4 target=57 variant=55 timed
op c42 446: kind=set_role node=50 caller=5 target=2 variant=616 timed
op c22 335: kind=replace_cursor node=36 caller=18 target=21 variant=459
op c32 336: kind=delete node=23 caller=46 target=27 variant=793 timed
op c37 244: kind=list_links node=47 caller=56 target=12 variant=731 timed
op c33 383: kind=get node=49 caller=43 target=55 variant=618 timed
op c42 447: kind=remove_user node=31 caller=31 target=6 variant=761 timed
op c22 336: kind=replace_cursor node=32 caller=8 target=42 variant=134
op c33 384: kind=list_keys node=43 caller=58 target=20 variant=205 timed
op c42 448: kind=set_password node=51 caller=50 target=26 variant=378 timed
op c37 245: kind=list_links node=29 caller=42 target=35 variant=735 timed
op c22 337: kind=replace_cursor node=41 caller=10 target=49 variant=189 timed
op c32 337: kind=transact node=4 caller=56 target=23 variant=607 timed
op c45 59: kind=status node=57 caller=50 target=16 variant=248 timed
op c42 449: kind=remove_token node=19 caller=51 target=27 variant=733 timed
op c42 450: kind=users node=52 caller=22 target=47 variant=419 timed
op c37 246: kind=schema node=30 caller=25 target=57 variant=296 timed
op c22 338: kind=replace_cursor node=11 caller=53 target=30 variant=758
op c32 338: kind=renew_key node=11 caller=22 target=28 variant=430 timed
op c42 451: kind=remove_user node=38 caller=19 target=5 variant=224 timed
op c22 339: kind=replace_cursor node=33 caller=5 target=28 variant=561 timed
op c32 339: kind=put node=27 caller=58 target=37 variant=241 timed
op c37 247: kind=schema node=20 caller=31 target=49 variant=456 timed
op c42 452: kind=users node=48 caller=25 target=49 variant=412 timed
op c22 340: kind=replace_cursor node=36 caller=24 target=36 variant=561 timed
op c32 340: kind=delete node=34 caller=50 target=8 variant=148 timed
op c42 453: kind=set_strangers node=20 caller=32 target=21 variant=781
op c37 248: kind=list_topics node=39 caller=9 target=19 variant=335 timed
op c42 454: kind=set_strangers node=56 caller=37 target variant=356 timed
op c22 341: kind=replace_cursor node=28 caller target=42 variant=499 timed
op c32 341: kind=transact node=20 caller=32 target=24 variant=392 timed
op c42 455: kind=add_user node=37 caller=12 target=58 variant=814
op c22 342: kind=replace_cursor node=15 caller=36 target=19 variant=669
op c32 342: kind=put node=14 caller=3 target=29 variant=61 timed
op c37 249: kind=list_topics node=55 caller=3 target=38 variant=314 timed
op c42 456: kind=set_password node=37 caller=57 target=7 variant=278 timed
op c22 343: kind=replace_cursor node=11 caller=2 target=33 variant=229 timed
op c32 343: kind=renew_key node=20 caller=38 target=7 variant=390 timed
op c38 77: kind=confirm node=9 caller=38 target=50 variant=477 timed
op c42 457: kind=remove_token node=19 caller=16 target variant=769
op c37 250: kind=schema node=35 caller=41 target=12 variant=460 timed
op c42 458: kind=tokens node=54 caller=33 target=32 variant=655 timed
op c22 344: kind=replace_cursor node=49 caller=53 target=24 variant=319 timed
op c32 344: kind=transact node=24 caller=13 target=24 variant=207 timed
op c42 459: kind=set_role node=39 caller=30 target=22 variant=796
op c37 251: kind=schema node=10 caller=12 target=35 variant=588 timed
op c22 345: kind=advance_cursor node=20 caller=19 target=30 variant=445 timed
op c32 345: kind=transact node=51 caller=37 target=57 variant=524
op c42 460: kind=remove_user node=11 caller=56 target=2 variant=725 timed
op c32 346: kind=put node=46 caller=15 target=17 variant=606 timed
op c22 346: kind=advance_cursor node=47 caller=15 target=19 variant=85 timed
op c42 461: kind=set_role node=33 caller=57 target=38 variant=244
op c37 252: kind=schema node=19 caller=26 target=55 variant=33 timed
op c42 462: kind=add_user node=14 caller=52 target=50 variant=262 timed
op c22 453: kind=replace_cursor node=35 caller=40 target=33 variant=232 timed
op c32 347: kind=renew_key node=39 caller=15 target=19 variant=600 timed
op c37 253: kind=schema node=38 caller=20 target=55 variant=796 timed
op c38 78: kind=confirm node=34 caller=4 target=26 variant=202 timed
op c42 463: kind=remove_token node=4 caller=40 target=10 variant=468 timed
op c32 348: kind=renew_key node=24 caller=54 target=38 variant=523 timed
op c42 464: kind=add_token node=21 caller=4 target=25 variant=20 timed
op c37 255: kind=describe_topic node=20 caller=13 target=24 variant=584 timed
op c32 349: kind=delete node=10 caller=25 target=54 variant=80 timed
op c42 465: kind=tokens node=6 caller=43 target=39 variant=485 timed
op c25 59: kind=grow node=5 caller=14 target=9 variant=554 timed
op c42 466: kind=whoami node=36 target=57 variant=359
op c32 350: kind=transact node=54 caller=59 target=10 variant=611 timed
op c42 467: kind=tokens node=37 caller=32 target=4 variant=252 timed
op c32 351: kind=renew_key node=32 caller=34 target=2 variant=182 timed
op c42 468: kind=add_token node=58 caller=3 target=30 variant=337 timed
op c37 256: kind=partitions node=24 caller=11 target=24 variant=204
op c32 352: kind=put node=51 caller=12 target=48 variant=100 timed
op c38 83: kind=confirm node=59 caller=45 target=14 variant=731 timed
op c42 469: kind=remove_role node=56 caller=55 target=23 variant=259 timed
op c42 470: kind=tokens node=10 caller=20 target=41 variant=300 timed
op c32 353: kind=transact node=26 caller=44 target variant=770 timed
op c37 257: kind=link node=42 caller=30 target=46 variant=590 timed
op c42 471: kind=set_password node=33 caller=51 target=38 variant=363
op c32 354: kind=put node=11 caller=57 target=35 variant=647 timed
op c42 472: kind=remove_role node=52 caller=52 target=21 variant=635 timed
op c37 258: kind=link node=43 caller=28 target=18 variant=305 timed
op c32 355: kind=transact node=2 caller=36 target=23 variant=437 timed
op c45 67: kind=check_integrity node=14 caller=28 target=16 variant=347 timed
op c42 473: kind=remove_role node=51 caller=18 target=55 variant=134 timed
op c37 259: kind=schema node=34 caller=9 target=34 variant=719 timed
op c42 474: kind=set_role node=59 caller=19 target=30 variant=420 timed
op c32 356: kind=renew_key node=6 caller=2 target=21 variant=621
op c42 475: kind=users node=38 caller=28 target=36 variant=584 timed
op c25 65: kind=rewrite node=17 caller=36 target=58 variant=22 timed
op c32 357: kind=put node=59 caller=5 target=54 variant=760 timed
op c37 260: kind=schema node=2 caller=22 target=54 variant=309 timed
op c42 476: kind=set_role node=15 caller=12 target=14 variant=100 timed
op c32 358: kind=delete_prefix node=52 caller=10 target=2 variant=760 timed
op c42 477: kind=remove_role node=28 caller=29 target=11 variant=656 timed
op c37 261: kind=describe_topic node=22 caller=4 target=19 variant=726 timed
op c42 478: kind=add_user node=11 caller=49 target=8 timed
op c32 359: kind=transact node=33 caller=17 target=2 variant=20
op c42 479: kind=set_role node=36 caller=49 target=55 variant=403 timed
op c37 262: kind=partitions node=56 caller target=11 variant=29 timed
op c32 360: kind=renew_key node=18 caller=25 target=35 variant=181
op c42 480: kind=set_role node=49 caller=22 target=28 variant=181
op c32 361: kind=put node=23 caller=18 target=25 variant=388 timed
op c42 481: kind=set_password node=9 caller=31 target=13 variant=724 timed
nemesis 9: kind=power-loss-inside-a-job node=19 target=6 variant=367
op c37 263: kind=schema node=15 caller=20 target=17 variant=345 timed
op c42 482: kind=set_role node=41 caller=47 target=7 variant=292 timed
op c32 362: kind=delete_prefix node=57 caller=40 target=50 variant=661
op c42 483: kind=tokens node=55 caller=5 target=37 variant=66
op c37 264: kind=link node=55 caller=55 target=25 variant=288 timed
op c32 363: kind=delete node=43 caller=32 target=20 variant=74
op c42 484: kind=add_token node=23 caller=20 target=49 variant=284 timed
op c32 364: kind=put node=15 caller=15 target=29 variant=240 timed
op c37 266: kind=partitions node=50 caller=47 target=43 variant=410 timed
op c42 485: kind=set_strangers node=16 caller=42 target=4 variant=325 timed
op c42 486: kind=set_role node=27 caller=35 target=32 variant=89 timed
op c32 365: kind=put node=53 caller=3 target=34 variant=367 timed
op c42 487: kind=set_role node=28 caller=42 target=13 variant=19 timed
op c32 366: kind=put node=20 caller=31 target=33 variant=702 timed
op c42 488: kind=add_token node caller=59 target=9 variant=216 timed
op c37 267: kind=schema node=27 caller=54 target=19 variant=54
op c32 367: kind=put node=6 target=32 variant=470
op c42 489: kind=remove_user node=23 caller=12 target=7 variant=822 timed
op c42 490: kind=users node=33 caller=22 target=38 variant=650 timed
op c32 368: kind=put node=25 caller=26 target=11 variant=624 timed
op c37 268: kind=link node=39 caller=59 target=11 variant=526 timed
op c42 491: kind=add_token node=14 caller=30 variant=791 timed
op c32 369: kind=put node=8 caller=6 target=30 variant=355 timed
op c42 492: kind=remove_role node=32 caller=7 target=53 variant=686 timed
op c37 269: kind=partitions node=36 caller=35 target=8 variant=725 timed
op c32 370: kind=renew_key node=45 caller=37 target=40 variant=268 timed
op c42 493: kind=set_password node=10 caller=52 target=4 variant=785 timed
op c42 494: kind=remove_role node=24 caller=44 target=51 variant=131 timed
op c37 270: kind=list_topics node=49 caller=53 target=57 variant=351 timed
op c32 371: kind=renew_key node=31 caller=56 target=10 variant=709
op c42 495: kind=remove_role node=32 caller=28 target=6 variant=77
op c32 373: kind=put node=24 target=5 variant=297 timed
op c37 271: kind=describe_topic node=13 caller=24 target=13 variant=206 timed
op c42 496: kind=set_role node=22 caller=2 target=19 variant=156 timed
op c42 497: kind=set_password node=33 caller=12 target=2 variant=571 timed
op c37 272: kind=schema node=28 caller=37 target=42 variant=244
op c42 498: kind=whoami node=43 caller=20 target=56 variant=439 timed
op c32 374: kind=delete_prefix node=39 caller=53 target=58 variant=544 timed
op c38 85: kind=confirm node=23 caller=36 target=40 variant=656 timed
op c42 499: kind=set_role node=16 caller=13 target=37 variant=15
op c32 375: kind=renew_key node=27 caller=3 target=17 variant=630 timed
op c37 273: kind=partitions node=39 caller=3 target=42 variant=651 timed
op c42 500: kind=remove_token node=43 caller=32 target=50 variant=339 timed
op c32 376: kind=transact node=8 caller=33 target=26 variant=297 timed
op c42 501: kind=set_password node=10 caller=21 target=26 variant=776 timed
op c37 274: kind=schema node=2 caller target=43 variant=92 timed
op c42 502: kind=remove_role node=18 caller=11 target=52 variant=314 timed
op c32 377: kind=delete node=3 caller=53 target=26 variant=536 timed
op c42 503: kind=remove_role node=41 caller=48 target=13 variant=681 timed
op c37 275: kind=partitions node=28 caller=19 target=16 variant=577 timed
op c32 378: kind=delete node=59 caller=49 target=21 variant=725 timed
op c42 504: kind=set_role node=48 caller=54 target=15 variant=4 timed
op c32 379: kind=renew_key node=16 caller=5 target=20 variant=737 timed
op c42 505: kind=remove_role node=22 caller=29 target=36 variant=205 timed
op c37 276: kind=partitions node=36 caller=26 target=58 variant=447 timed
op c42 506: kind=whoami node=5 caller=36 target=14 variant=708 timed
op c32 380: kind=transact node=25 caller=37 target=25 variant=737 timed
op c37 277: kind=schema node=22 caller=41 target=46 variant=302 timed
op c42 507: kind=remove_user node=46 caller=8 target=17 variant=557 timed
op c32 381: kind=transact node=22 caller=10 target=49 variant=830 timed
op c42 508: kind=add_user node=46 caller=43 target=4 variant=277 timed
op c37 278: kind=list_links node=56 caller=44 target=41 variant=247 timed
op c32 382: kind=put node=6 caller=3 target=14 variant=321 timed
op c42 509: kind=set_password node=33 caller=4 target=46 variant=810 timed
op c42 510: kind=remove_token node=48 caller=47 target=28 variant=142
op c32 383: kind=renew_key node=20 caller=19 target=54 variant=663
op c37 279: kind=schema node=52 caller=8 target=6 variant=61
op c38 89: kind=confirm node=14 caller=4 target=31 variant=513 timed
op c42 511: kind=remove_token node=52 caller=22 target=35 variant=218 timed
op c32 384: kind=transact node=33 caller target=10 variant=513 timed
op c42 512: kind=add_token node=54 caller=14 target=51 variant=712 timed
op c37 281: kind=list_topics node=38 caller=13 target=16 variant=387
op c32 385: kind=put node=56 caller=28 target=46 variant=46 timed
op c42 513: kind=add_user node=13 caller=52 target=36 variant=25 timed
op c42 514: kind=set_password node=40 caller=10 target variant=42 timed
op c32 386: kind=renew_key node=55 target=58 variant=645
op c42 515: kind=whoami node=3 caller=41 target variant=71 timed
op c32 387: kind=put node=45 caller=2 target=34 variant=308 timed
op c42 516: kind=roles node=59 caller=39 target=53 variant=465 timed
op c37 282: kind=schema node=53 caller=8 target=28 variant=374 timed
op c32 388: kind=transact node=10 caller=24 target=7 variant=225 timed
op c42 517: kind=set_password node=13 caller=42 target=43 variant=790 timed
op c37 283: kind=schema node=56 caller=10 target=11 variant=105
op c42 518: kind=users node=38 caller=54 target=42 variant=566 timed
op c32 389: kind=renew_key node=30 caller=31 target=37 variant=382 timed
op c42 519: kind=set_role node=6 caller=32 target=57 variant=415 timed
op c32 390: kind=transact node=44 caller=54 target=54 variant=561 timed
op c37 284: kind=describe_topic node=44 caller=49 target=33 variant=757 timed
op c42 520: kind=add_token node=28 caller=33 target=5 variant=782 timed
op c32 391: kind=renew_key node=17 caller=34 target=58 variant=400 timed
op c42 521: kind=may_set_password node=7 caller=43 target=31 variant=131
op c37 285: kind=schema node=26 caller=32 target=31 variant=329 timed
op c42 522: kind=set_role node=59 caller=46 target=3 variant=692 timed
op c32 392: kind=renew_key node=13 caller target=8 variant=75 timed
op c42 523: kind=add_user node=31 target=12 variant=252 timed
op c25 68: kind=rewrite node=43 caller=17 target=34 variant=756 timed
op c37 286: kind=link node=29 caller=43 target=11 variant=414 timed
op c32 393: kind=renew_key node caller=44 target=48 variant=424 timed
op c42 524: kind=remove_token node=24 caller=36 target=45 variant=330 timed
op c32 394: kind=put node=26 caller=8 target=35 variant=449 timed
op c42 525: kind=users node=8 caller=10 target=55 variant=188 timed
op c37 287: kind=schema node=4 caller=9 target=38 variant=533 timed
op c42 526: kind=remove_role node=47 caller=17 target=58 variant=442 timed
op c32 395: kind=put node=23 caller=22 target=47 variant=242 timed
op c42 527: kind=add_user node=22 caller=3 target=9 variant=353 timed
op c37 288: kind=schema node=40 caller=39 target=43 variant=680 timed
op c32 396: kind=put node=24 caller=17 target=41 variant=598 timed
op c42 528: kind=remove_token node=43 caller=11 target=55 variant=360
op c32 397: kind=put node=47 caller=4 target=38 variant=156 timed
op c37 289: kind=describe_topic node=30 caller=19 target=45 variant=171 timed
op c42 529: kind=add_user node=18 caller=12 target=42 variant=629
op c42 530: kind=set_role node=43 caller=23 target=36 variant=742 timed
op c32 398: kind=renew_key node=44 caller=58 target=3 variant=452 timed
op c37 290: kind=list_links node=49 caller=41 target=16 variant=224 timed
op c42 531: kind=set_password node=44 caller=53 target=53 variant=552 timed
op c32 399: kind=put node=38 caller=54 target=19 variant=220
op c42 532: kind=add_token node=30 caller=6 target=29 variant=306 timed
op c37 291: kind=link node=29 caller=48 target=25 variant=579 timed
op c32 400: kind=put node=18 caller=36 target=37 variant=219 timed
op c42 533: kind=remove_token node=58 caller=22 target=54 variant=450 timed
op c42 534: kind=remove_role node=12 caller=44 target=21 variant=755
op c32 401: kind=transact node=25 caller=44 target=32 variant=739 timed
op c37 292: kind=partitions node=33 caller=15 target=2 variant=191 timed
op c38 90: kind=confirm node=57 caller=51 target=9 variant=85 timed
op c42 535: kind=users node=30 caller=51 target=48 variant=51 timed
op c32 402: kind=renew_key node=8 caller=17 target=43 variant=485 timed
op c42 536: kind=set_password node=55 caller=15 target=23 variant=204 timed
op c37 293: kind=list_links node=27 caller=51 target=21 variant=491 timed
op c32 403: kind=renew_key node=40 caller=9 target=27 variant=181 timed
op c45 69: kind=readiness node=6 caller=26 target=58 variant=213 timed
op c42 537: kind=set_role node=42 caller=12 target=13 variant=543 timed
op c42 538: kind=remove_role node=5 caller=43 target=50 variant=120 timed
op c37 294: kind=list_topics node=55 caller=55 target=30 variant=451
op c32 404: kind=renew_key node=37 caller=28 target=24 variant=703 timed
op c42 539: kind=remove_role node=5 caller=27 target=38 variant=595
op c32 405: kind=renew_key node=5 caller=22 target=38 variant=339 timed
op c37 295: kind=partitions node=41 caller=45 target=5 variant=431 timed
op c42 540: kind=set_role node=14 caller=34 target=19 variant=545 timed
op c32 406: kind=transact node=39 caller=28 target=50 variant=790
nemesis 10: kind=isolate caller=16 target=38 variant=299 timed
op c38 91: kind=confirm node=48 caller=17 target=59 variant=666 timed
op c42 541: kind=remove_user node=29 caller=50 target=25 variant=82 timed
op c37 296: kind=list_links node=20 caller target=17 variant=258
op c42 542: kind=add_token node=26 caller=28 target=56 variant=265
op c32 407: kind=renew_key node=58 caller=5 target=4 variant=377
op c42 543: kind=set_strangers node=27 caller=31 target=23 variant=819
op c32 408: kind=transact node=26 caller=48 target=37 variant=303 timed
op c37 297: kind=schema node=47 caller=14 target=54 variant=86
op c42 544: kind=add_user node=44 caller=52 target=40 variant=115 timed
op c32 409: kind=transact node=5 caller=2 target=42 variant=328 timed
op c42 545: kind=set_password node=51 caller=41 target=4 variant=499
op c37 298: kind=schema node=9 caller=38 target=8 variant=328
op c25 69: kind=rewrite node=28 caller=32 target=57 variant=781 timed
op c42 546: kind=set_role node=3 caller=36 target=28 variant=689
op c32 410: kind=renew_key node=10 caller=30 target=50 variant=686 timed
op c38 92: kind=confirm node=15 caller=14 target=39 variant=683 timed
op c42 547: kind=add_user node=8 caller=26 target=41 variant=608
op c37 300: kind=partitions node=2 caller=6 target=43 variant=81 timed
op c32 411: kind=delete_prefix node=5 caller=59 target=54 variant=540 timed
op c42 655: kind=add_token node=22 caller=37 target=47 variant=9
op c32 412: kind=transact node=16 caller=8 target=3 variant=167 timed
op c32 413: kind=put node=32 caller=20 target=25 variant=55
op c37 301: kind=schema node=55 caller=47 target=45 variant=285
op c32 414: kind=renew_key node=48 caller=51 target=47 variant=375
op c37 302: kind=partitions node=37 caller=33 target=59 variant=253 timed
op c32 415: kind=renew_key node=17 caller=9 target=19 variant=767
op c45 72: kind=status node=49 caller=44 target=49 variant=13
op c38 95: kind=confirm node=28 caller=27 target=58 variant=716
op c25 71: kind=rewrite node=13 caller=41 target=23 variant=222
op c32 416: kind=renew_key node=42 caller=28 target=14 variant=778
op c37 303: kind=describe_topic node=24 caller=31 target=57 variant=141 timed
op c32 417: kind=transact node=51 caller=7 target=4 variant=58 timed
op c37 305: kind=list_topics node=54 caller=16 target=25 variant=187
op c32 418: kind=delete_prefix node=14 caller=35 target=51 variant=63 timed
op c32 419: kind=transact node=9 caller=36 target=38 variant=360 timed
op c32 420: kind=put node=48 caller=59 target=28 variant=318 timed
op c37 306: kind=schema node=52 caller=28 target=20 variant=264 timed
op c32 421: kind=renew_key node=38 caller=43 target=31 variant=518
op c37 307: kind=schema node=57 caller=41 target=21 variant=161 timed
op c32 422: kind=renew_key caller=16 target=27 variant=553
op c32 423: kind=put node=35 caller=39 target=21 variant=224 timed
op c37 308: kind=partitions node=39 target=20 variant=481
op c32 424: kind=put node=53 caller=58 target=47 variant=446
op c37 309: kind=describe_topic node=14 caller=38 target=12 variant=757 timed
op c32 425: kind=put node=10 caller=12 target=59 variant=802 timed
op c37 310: kind=schema node=34 caller=52 target=40 variant=28 timed
op c32 426: kind=put node=26 caller=13 target=16 variant=617 timed
op c32 427: kind=put node=16 caller=21 target=22 variant=130 timed
op c37 311: kind=describe_topic node=40 caller=45 target=18 variant=177 timed
op c25 74: kind=delete node caller=30 target=51 variant=530 timed
op c32 428: kind=transact node=8 caller=26 target=47 variant=832 timed
op c38 96: kind=confirm node=51 caller=8 target=18 variant=452
op c37 312: kind=schema node=56 caller=17 target=8 variant=377
op c32 429: kind=transact node=41 caller=45 target=26 variant=673
op c32 430: kind=put node=42 caller=34 target=21 variant=797 timed
op c37 313: kind=schema node=23 caller=36 target=46 variant=524 timed
op c32 431: kind=put node=27 caller=39 target=31 variant=704 timed
op c37 314: kind=list_topics node=41 caller=59 target=46 variant=28 timed
op c32 432: kind=renew_key node=19 caller=17 target=13 variant=585
op c37 315: kind=schema node=12 caller=28 target=13 variant=103 timed
op c32 433: kind=delete node=27 caller=18 target=13 variant=16
op c45 73: kind=nodes node=45 caller=37 target=47 variant=455 timed
op c38 99: kind=confirm node=7 caller=5 target=11 variant=70
op c32 434: kind=renew_key node=37 caller=12 target=13 variant=130 timed
op c37 316: kind=list_topics node=42 caller=41 target=25 variant=566 timed
op c32 435: kind=delete node=20 caller=57 target=45 variant=573 timed
op c37 317: kind=list_topics node=22 caller=5 target=57 variant=100 timed
op c32 436: kind=transact node=17 caller=35 target=13 variant=332 timed
op c37 318: kind=describe_topic node=10 caller=54 target=54 variant=211
op c32 437: kind=renew_key node=15 caller=59 target=23 variant=452 timed
op c32 438: kind=put node=43 caller=31 target=27 variant=371 timed
op c37 319: kind=list_links node=56 caller=35 target=27 variant=142 timed
op c32 439: kind=transact node=53 caller=39 target=49 variant=282
op c45 75: kind=status node=4 caller=40 target=28 variant=340 timed
op c37 320: kind=partitions node=37 caller=10 target=54 variant=324 timed
op c32 440: kind=renew_key node=17 caller=31 target=14 variant=121 timed
op c32 441: kind=delete node=46 caller=39 target=9 variant=311 timed
op c37 321: kind=partitions caller=28 target=3 variant=70 timed
op c32 442: kind=renew_key node=22 caller=17 target=20 variant=56 timed
op c37 322: kind=describe_topic node=29 caller=6 target=29 variant=726
op c32 443: kind=renew_key node=59 caller=53 target=19 variant=699 timed
op c37 323: kind=link node=26 caller=28 target=47 variant=681 timed
op c32 444: kind=transact node=25 caller=25 target=30 variant=373 timed
op c32 445: kind=renew_key node=58 caller=33 target=9 variant=592 timed
op c37 324: kind=partitions node=8 caller=14 target=33 variant=94
op c32 446: kind=put node=21 caller=3 target=38 variant=469 timed
op c37 325: kind=partitions node=42 caller=22 target=49 variant=432 timed
op c38 100: kind=confirm node=56 caller=7 target=41 variant=54 timed
op c32 447: kind=put node=24 caller=30 target=43 variant=112 timed
op c37 326: kind=schema node=30 caller=10 target=14 variant=198 timed
op c32 448: kind=renew_key node=3 caller=52 target=30 variant=749 timed
op c32 449: kind=renew_key node=17 caller=11 target=58 variant=412
op c37 327: kind=schema node=18 caller=25 target=5 variant=575
op c32 450: kind=renew_key node=18 caller=20 target=53 variant=638 timed
op c37 329: kind=describe_topic node=17 caller=43 target=30 variant=384 timed
op c32 451: kind=renew_key node=31 caller=17 target=27 variant=474
op c45 77: kind=nodes node=18 caller=28 target=9 variant=366 timed
op c38 101: kind=confirm node=4 caller=25 target=15 variant=636 timed
op c32 452: kind=renew_key node=11 caller=56 target=43 variant=699 timed
op c32 453: kind=transact node=37 caller=11 target=6 variant=650 timed
op c37 330: kind=partitions node=12 caller=51 target=21 variant=827
op c22 454: kind=replace_cursor node=55 caller=18 target=43 variant=350 timed
op c32 454: kind=renew_key node=4 caller=56 target=12 variant=420
op c37 331: kind=schema node=49 caller=13 target=28 variant=191 timed
op c22 455: kind=replace_cursor node=20 caller=52 target=32 variant=537 timed
op c32 455: kind=transact node=49 caller=12 target=35 variant=194
op c38 109: kind=confirm node=20 caller=37 target=24 variant=187 timed
op c22 456: kind=replace_cursor node=9 caller=7 target=57 variant=459 timed
op c32 456: kind=renew_key node=37 caller=51 target=18 variant=82 timed
op c37 332: kind=partitions node=20 caller=43 target=55 variant=47 timed
op c22 457: kind=advance_cursor node=16 caller=44 target=6 variant=723 timed
op c32 457: kind=delete_prefix node=21 caller=36 target=32 variant=663 timed
op c37 333: kind=schema node=39 caller=52 target=58 variant=153 timed
op c22 458: kind=replace_cursor node=41 caller=38 target=43 variant=185 timed
op c32 459: kind=renew_key node=5 caller=35 target=59 variant=592 timed
op c37 334: kind=partitions node=13 caller target=37 variant=821 timed
op c22 459: kind=replace_cursor node=18 caller=19 target=47 variant=336 timed
op c22 460: kind=replace_cursor node=23 caller=13 target=58 variant=28
op c32 460: kind=put node=54 caller=30 target=13 variant=18 timed
op c37 335: kind=list_links node caller=29 target=28 variant=302
op c32 461: kind=renew_key node=3 caller=41 target=18 variant=205 timed
op c22 461: kind=replace_cursor node=22 caller=16 target=58 variant=73 timed
op c37 336: kind=schema node=21 caller=19 target=58 variant=225 timed
op c22 462: kind=discard node=12 caller=36 target=3 variant=377 timed
op c32 462: kind=put node=50 caller=46 target=58 variant=124 timed
op c32 463: kind=renew_key node=15 caller=30 target=3 variant=214 timed
op c22 463: kind=advance_cursor node=5 caller=54 target=14 variant=649 timed
op c37 337: kind=schema node=8 caller=40 target=41 variant=570 timed
op c45 81: kind=drain_plan node=46 caller=5 target=19 variant=542 timed
op c22 464: kind=replace_cursor node=22 caller=28 target=15 variant=515 timed
op c32 464: kind=transact node=25 caller=24 target=54 variant=655 timed
op c37 338: kind=schema node=40 caller=50 target=6 variant=822 timed
op c22 465: kind=replace_cursor node=19 caller=15 target=22 variant=171 timed
op c32 465: kind=put node=16 caller=18 target=35 variant=150
op c37 339: kind=schema node=36 caller=27 target=51 variant=578 timed
op c22 466: kind=replace_cursor node=27 caller=58 target=9 variant=181
op c32 466: kind=renew_key node=25 caller=42 target=38 variant=234 timed
op c22 467: kind=replace_cursor node=15 caller=10 target=24 variant=228 timed
op c32 467: kind=put node=41 caller=15 target=54 variant=524 timed
op c37 340: kind=partitions node=19 caller=44 target=39 variant=431 timed
op c22 468: kind=replace_cursor node=51 caller=16 target=18 variant=775 timed
op c32 468: kind=renew_key node=50 caller=32 target=36 variant=741
op c37 341: kind=partitions node=46 caller=2 target=23 variant=814 timed
op c32 469: kind=put node=3 caller=7 target=38 variant=812 timed
op c22 469: kind=replace_cursor node=32 caller=3 target=39 variant=467 timed
op c37 342: kind=list_topics node=12 caller=24 target=2 variant=732 timed
op c22 470: kind=advance_cursor node=24 caller=58 target=21 variant=161 timed
op c32 470: kind=transact node=15 target=15 variant=622 timed
op c22 471: kind=replace_cursor node=16 caller=24 target=29 variant=386 timed
op c32 471: kind=renew_key node=6 caller=29 target=45 variant=763 timed
op c37 343: kind=describe_topic node=8 caller=37 target=56 variant=670 timed
op c22 472: kind=create node=9 caller=37 target=27 variant=816 timed
op c32 472: kind=renew_key node=32 caller=25 target=41 variant=628 timed
op c37 344: kind=describe_topic node=56 caller=28 target=16 variant=262 timed
op c22 473: kind=replace_cursor node=39 caller=4 target=39 variant=134 timed
op c32 473: kind=put caller=55 target=18 variant=128 timed
op c32 474: kind=renew_key node=32 caller=24 target=13 variant=82 timed
op c22 474: kind=replace_cursor node=42 caller=53 target=33 variant=68 timed
op c37 345: kind=list_links node=15 target=52 variant=406 timed
op c22 475: kind=replace_cursor node=18 caller=24 target=10 variant=369 timed
op c32 475: kind=transact node=58 caller=24 target=54 variant=441 timed
op c37 346: kind=schema caller=26 target=55 variant=367 timed
op c22 476: kind=replace_cursor node=59 caller=25 target=36 variant=645 timed
op c32 476: kind=delete node=31 caller=2 target=27 variant=679 timed
op c37 347: kind=schema node=20 caller=4 target=55 variant=697
op c22 477: kind=replace_cursor node=29 caller=14 target=19 variant=578 timed
op c32 477: kind=put node=24 caller=54 target=9 variant=642 timed
op c22 478: kind=replace_cursor node=37 caller=15 target=29 variant=536
op c32 478: kind=delete_prefix node=54 caller=12 variant=826
op c37 348: kind=schema node=14 target=58 variant=141 timed
op c22 479: kind=discard caller=37 target=42 variant=371 timed
op c32 479: kind=put node=34 caller=57 target=5 variant=632 timed
op c37 349: kind=partitions node=45 caller=37 target=8 variant=101 timed
op c22 480: kind=replace_cursor node=19 caller=5 target=56 variant=584
op c32 480: kind=renew_key node=57 caller=53 target=14 variant=251 timed
op c37 350: kind=schema node=55 caller=32 target=14 variant=802 timed
op c22 481: kind=replace_cursor node=22 caller=59 target=18 variant=681 timed
op c32 481: kind=renew_key node=52 caller=16 target=30 variant=510 timed
op c22 482: kind=discard node=39 caller=4 target=53 variant=671 timed
op c32 482: kind=transact node=19 caller=16 target=4 variant=241 timed
op c37 351: kind=schema node=8 caller=29 target=13 variant=800 timed
op c22 483: kind=replace_cursor node=50 caller=51 target=45 variant=235
op c32 484: kind=transact node=55 caller=59 target=56 variant=100
op c37 352: kind=partitions node=34 caller=31 target=30 variant=465
op c22 484: kind=replace_cursor node=10 caller=4 target=12 variant=97
op c22 485: kind=replace_cursor node=34 caller=28 target=45 variant=458 timed
op c32 485: kind=delete node=35 caller=35 target=44 variant=198 timed
op c37 353: kind=schema node=2 caller=17 target=45 variant=688 timed
op c32 486: kind=put node=15 caller=34 target=24 variant=797 timed
op c22 486: kind=replace_cursor node=31 caller=14 target=42 variant=41 timed
op c37 354: kind=describe_topic node=51 caller=34 target=42 variant=210 timed
op c32 487: kind=delete_prefix node=41 caller=50 target=8 variant=675 timed
op c22 487: kind=create node=39 caller target=53 variant=469 timed
op c37 355: kind=partitions caller=25 target=5 variant=66 timed
op c22 488: kind=replace_cursor node=16 caller=39 target=44 variant=718 timed
op c32 488: kind=delete node=37 caller=12 target=54 variant=739 timed
op c32 489: kind=renew_key node=36 caller=53 target=41 variant=190 timed
op c22 489: kind=replace_cursor node=57 caller=19 target=26 variant=351
op c37 356: kind=partitions node=23 caller=50 target=26 variant=598
op c22 490: kind=replace_cursor node=46 caller=29 target=52 variant=47 timed
op c32 490: kind=renew_key node=58 caller=12 target=39 variant=110
op c37 357: kind=schema node=25 caller=20 target=9 variant=435 timed
op c22 491: kind=replace_cursor node=58 caller=43 target=51 variant=50 timed
op c32 492: kind=transact node=30 caller=16 target=16 variant=162
op c38 110: kind=confirm node=8 caller=36 target=38 variant=433 timed
op c37 358: kind=schema node=13 caller=41 target=35 variant=105
op c22 492: kind=replace_cursor node=59 caller=30 target=49 variant=628 timed
op c42 657: kind=tokens node=29 caller=57 target=22 variant=627 timed
op c22 493: kind=create node=2 caller=31 target=52 variant=657 timed
op c32 493: kind=put node=10 caller=35 target=44 variant=481 timed
op c37 359: kind=schema node=32 caller=18 target=12 variant=4 timed
op c42 658: kind=remove_user node=5 caller=29 target=54 variant=540 timed
op c32 494: kind=renew_key node=13 caller=36 target=35 variant=393 timed
op c22 494: kind=replace_cursor node=26 caller=13 target=7 variant=73
op c42 659: kind=add_token node=30 caller=51 target=12 variant=787 timed
op c37 360: kind=list_topics node=14 caller=14 target=28 variant=745 timed
op c32 495: kind=transact node=55 caller=43 target=22 variant=192 timed
op c22 495: kind=replace_cursor node=32 caller=38 target=42 variant=823
op c42 660: kind=remove_role node=2 caller=58 target=36 variant=627 timed
op c32 496: kind=put node=33 caller=35 target=43 variant=27 timed
op c22 496: kind=replace_cursor node=48 caller=34 target=55 variant=196
op c37 361: kind=schema node=49 caller=8 target=19 variant=274 timed
op c38 112: kind=confirm node=4 caller=10 target=34 variant=817 timed
op c42 661: kind=roles node=58 caller=51 target=44 variant=303 timed
op c42 662: kind=remove_role node=56 caller=45 target=55 variant=624 timed
op c22 497: kind=replace_cursor node=37 caller=36 target=56 variant=702 timed
op c32 497: kind=transact node=51 caller=54 target=41 variant=182 timed
op c37 362: kind=partitions node=36 caller=39 target=25 variant=576 timed
op c42 663: kind=tokens node=31 caller=42 target=46 variant=728
op c22 498: kind=replace_cursor node=35 caller=23 target=30 variant=64 timed
op c32 498: kind=delete_prefix node=33 caller=34 target=53 variant=409 timed
op c42 664: kind=remove_token node=37 caller=18 target=27 variant=382
op c37 363: kind=schema node=3 caller=21 target=53 variant=539 timed
op c22 499: kind=replace_cursor node=41 caller=27 target=43 variant=214
op c32 499: kind=renew_key node=51 caller=50 target=16 variant=240 timed
op c42 665: kind=users node=47 caller target=28 variant=434 timed
op c42 666: kind=set_password node=50 caller=22 target=54 variant=733 timed
op c22 500: kind=advance_cursor node=37 caller=11 target=19 variant=629 timed
op c32 500: kind=renew_key node=58 caller=13 target=23 variant=302 timed
op c37 364: kind=list_links node=34 caller=11 target=40 variant=805 timed
op c42 667: kind=set_role node=18 caller=15 target=4 variant=383
op c22 501: kind=replace_cursor node=48 caller=50 target=40 variant=21
op c32 501: kind=transact node=2 caller=9 target=16 variant=676 timed
op c42 668: kind=remove_role node=27 caller=43 target=43 variant=721 timed
op c37 365: kind=list_links node=28 caller=24 target=33 variant=427
op c22 502: kind=replace_cursor node=45 caller=40 target=19 variant=801 timed
op c32 502: kind=transact node=57 caller=41 target=27 variant=776 timed
op c42 669: kind=users node=11 caller=37 target=6 variant=24 timed
op c42 670: kind=set_password node=54 caller=8 target=59 variant=240 timed
op c37 366: kind=describe_topic node=38 caller=4 target=9 variant=18 timed
op c22 503: kind=advance_cursor node=21 caller=47 target=8 variant=412 timed
op c32 503: kind=renew_key node=49 caller=23 target=8 variant=665 timed
op c42 671: kind=tokens node=41 caller=55 target=37 variant=83
op c22 504: kind=replace_cursor node=22 caller=28 target=48 variant=198 timed
op c32 504: kind=renew_key node=34 caller=2 target=28 variant=565 timed
op c37 367: kind=partitions node=12 caller=55 target=10 variant=321 timed
op c42 672: kind=tokens node=23 caller=8 target=21 variant=780 timed
op c22 505: kind=replace_cursor node=37 caller=19 target=31 variant=722 timed
op c32 505: kind=transact node=58 target=40 variant=204 timed
op c38 114: kind=confirm node=45 caller target=58 variant=151 timed
op c42 673: kind=may_set_password node=54 caller=32 target=40 variant=85 timed
op c37 368: kind=link node=18 caller=20 target=3 variant=394
op c42 674: kind=remove_role node=29 caller=10 target=27 variant=199 timed
op c32 506: kind=transact node=54 target=46 variant=134 timed
op c22 506: kind=replace_cursor node=44 caller=18 target=50 variant=151 timed
op c42 675: kind=remove_role node=55 caller=10 target=43 variant=663
op c22 507: kind=replace_cursor node caller=39 target=14 variant=540 timed
op c32 507: kind=renew_key node=32 caller=45 target=3 variant=664 timed
op c37 369: kind=partitions node=47 caller=45 target=8 variant=291 timed
op c42 676: kind=set_password node=47 caller=46 target=59 variant=635 timed
op c22 508: kind=replace_cursor node=9 caller=10 target=12 variant=614 timed
op c32 508: kind=transact node=41 caller=15 target=37 variant=444 timed
op c42 677: kind=remove_role node=8 caller=18 target variant=822
op c37 370: kind=link node=35 caller=37 target=29 variant=169
op c42 678: kind=tokens node=31 caller=45 target=37 variant=703 timed
op c32 509: kind=renew_key node caller=56 target=8 variant=172
op c22 509: kind=replace_cursor node=26 caller=6 target=47 variant=569 timed
op c42 679: kind=remove_role node=8 caller=32 target=54 variant=213 timed
op c37 371: kind=partitions node=42 caller=54 target=21 variant=739 timed
op c22 510: kind=replace_cursor node=30 caller=16 target=49 variant=809 timed
op c32 510: kind=delete_prefix node=57 caller=51 target=14 variant=250 timed
op c42 680: kind=tokens node=42 caller=59 target=23 variant=449 timed
op c22 511: kind=replace_cursor node=22 caller=51 target=17 variant=355 timed
op c32 511: kind=put node=35 caller=14 target=34 variant=105 timed
op c42 681: kind=remove_role node=44 caller=7 target=25 variant=211 timed
op c37 372: kind=partitions node=26 caller=17 target=27 variant=15 timed
op c42 682: kind=add_token node=14 caller=46 target=9 variant=475 timed
op c22 512: kind=replace_cursor node=55 caller=54 target=52 variant=54 timed
op c32 512: kind=renew_key node=27 caller=13 target=40 variant=455 timed
op c37 373: kind=schema node=13 caller=58 target=34 variant=473 timed
op c42 683: kind=tokens node=43 caller=25 target=33 variant=805
op c22 513: kind=replace_cursor node=43 caller=56 target=12 variant=469
op c32 513: kind=delete node=32 caller=31 target=8 variant=736 timed
op c42 684: kind=remove_token node=20 caller=26 target=57 variant=731 timed
op c37 374: kind=partitions node=42 caller=25 target=21 variant=716
op c22 514: kind=replace_cursor node=6 caller=55 target=38 variant=122 timed
op c32 514: kind=renew_key node=54 caller=18 target=35 variant=37
op c38 115: kind=confirm node=12 caller=57 target=35 variant=446 timed
op c42 685: kind=tokens node=26 caller=41 target=50 variant=229 timed
op c42 686: kind=set_role node=46 caller=19 target=57 variant=268 timed
op c22 515: kind=replace_cursor node=3 caller=43 target=20 variant=154 timed
op c32 515: kind=transact node=47 caller=23 target=54 variant=180 timed
op c37 375: kind=schema node=28 caller=2 target=19 variant=607
op c42 687: kind=set_role node=32 caller=19 target=41 variant=756 timed
op c22 516: kind=replace_cursor node=22 caller=8 target=25 variant=41 timed
op c32 516: kind=transact node=46 caller=53 target=30 variant=591 timed
op c42 688: kind=remove_token node=24 caller=59 target=31 variant=269 timed
op c37 376: kind=schema node=33 caller=42 target=38 variant=508 timed
op c22 517: kind=replace_cursor node=13 caller=5 target=28 variant=556
op c32 517: kind=put node=17 caller=54 target=25 variant=604 timed
op c42 689: kind=tokens node=18 caller=19 target=24 variant=208 timed
op c42 690: kind=tokens node=36 caller=44 target=25 variant=601 timed
op c22 518: kind=replace_cursor node=29 caller=54 target=24 variant=603
op c32 518: kind=renew_key node=9 caller=59 target=56 variant=598 timed
op c37 378: kind=describe_topic node=45 caller=6 target=39 variant=441
op c42 691: kind=set_role node=44 caller=18 target=56 variant=113 timed
op c22 520: kind=advance_cursor node=9 caller=54 target=43 variant=311 timed
op c32 519: kind=transact node=7 caller=5 target=56 variant=613 timed
op c42 692: kind=set_role node caller=40 variant=802 timed
op c32 520: kind=put node=57 caller=14 target=22 variant=389 timed
op c42 693: kind=remove_token node=50 caller=12 target=28 variant=36 timed
op c36 379: kind=attach node=29 caller=8 target=48 variant=48 timed
op c37 379: kind=schema node=19 caller=39 variant=120 timed
op c42 694: kind=remove_role node=53 caller=7 target=34 variant=447 timed
op c22 521: kind=replace_cursor node=23 caller=59 target=17 variant=245 timed
op c32 521: kind=transact node=38 caller=53 target=57 variant=84
op c42 695: kind=whoami node=12 caller=52 target=49 variant=531
op c22 522: kind=replace_cursor node=52 caller=45 target variant=199 timed
op c32 522: kind=delete node=16 caller=9 target=59 variant=476 timed
op c36 380: kind=create_topic node=41 caller=19 target=37 variant=170 timed
op c37 380: kind=schema node=25 caller=52 target=50 variant=126 timed
op c42 696: kind=remove_user caller=28 target=27 variant=476 timed
op c22 523: kind=replace_cursor node=40 caller=35 target=2 variant=33 timed
op c32 523: kind=renew_key node=35 caller=27 target=20 variant=588
op c42 697: kind=add_token node=11 caller=10 target=24 variant=678 timed
op c36 381: kind=attach node=27 caller=29 target=20 variant=495 timed
op c37 381: kind=list_links node=47 caller=12 target=26 variant=98 timed
op c42 698: kind=remove_role node=8 caller=12 target=34 variant=593 timed
op c22 524: kind=replace_cursor node=26 caller=19 target=20 variant=538 timed
op c32 524: kind=put node=38 caller=49 target=56 variant=30 timed
op c42 699: kind=add_token node=9 caller=50 target=34 variant=536 timed
op c22 525: kind=replace_cursor node=37 caller=33 target=21 variant=176 timed
op c32 525: kind=transact node=32 caller=22 target=4 variant=361 timed
