#!/usr/bin/env bash
# Two Patroni nodes with PostgreSQL ($PG_BIN) on the JSON gateway: bootstrap, replication, a switchover, and a failover
# when a lease expires. They listen on loopback at $PORT+10 to $PORT+13. Under root they run as the user postgres, who
# must be able to read Patroni's installation.
source "$(dirname "$0")/common.sh"
endpoints=${1:?usage: $0 URL[,URL...] of a disposable cluster}
port=$((${PORT:-26400} + 10))
require_free $(seq $port $((port + 3)))
final_signal=TERM # Patroni has to stop PostgreSQL.
started=()
bin=${PG_BIN:-$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -1)}
as=()
if ((EUID == 0)); then chown postgres "$work"; as=(setpriv --reuid postgres --regid postgres --clear-groups); fi
cd "$work"
scope=judge-$$-$RANDOM

for n in 0 1; do
  cat >n$n.yml <<END
scope: $scope
name: n$n
etcd3: {hosts: "${endpoints//http:\/\//}"}
restapi: {listen: "127.0.0.1:$((port + n))", connect_address: "127.0.0.1:$((port + n))"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 5}
  initdb: [no-sync, {auth: trust}]
postgresql:
  listen: "127.0.0.1:$((port + 2 + n))"
  connect_address: "127.0.0.1:$((port + 2 + n))"
  data_dir: $work/n$n
  bin_dir: $bin
  pgpass: $work/pgpass$n
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  parameters: {unix_socket_directories: "$work", fsync: "off", shared_buffers: 16MB}
  basebackup: {checkpoint: fast}
END
done
start() { "${as[@]}" patroni "n$1.yml" >"n$1.log" 2>&1 & started+=($!); }
is() { curl -sf "http://127.0.0.1:$((port + $1))/$2"; }
sql() { "$bin/psql" -XAtq -h 127.0.0.1 -p $((port + 2 + $1)) -U postgres -c "$2"; }
has() { [[ $(sql "$1" 'select count(*) from t') == "$2" ]]; }

start 0
within 90 "the first node leads" is 0 primary
start 1
within 90 "the second one follows" is 1 replica
sql 0 'create table t as select 1 as n'
within 30 "a row is replicated" has 1 1
within 30 "a switchover is accepted" patronictl -c n0.yml switchover $scope --candidate n1 --force
within 60 "the second node leads" is 1 primary
within 60 "the first one follows" is 0 replica
within 30 "it accepts a write" sql 1 'insert into t values (2)'
within 30 "which is replicated" has 0 2
crash "${started[1]}"
"${as[@]}" "$bin/pg_ctl" -D n1 -m immediate stop >/dev/null
within 60 "the lease of the killed leader expires, and the first node leads" is 0 primary
same "Patroni's watch never failed" 0 "$(cat n0.log n1.log | grep -c 'watchprefix failed')"
