#!/usr/bin/env bash
# Validates the metrics, alerts and dashboard with Prometheus' promtool, and the OpenAPI document and the
# Kubernetes manifest against their schemas.
#
#   net/scripts/served.sh BINARY PROMTOOL
#
# It needs root, and openapi-spec-validator and kubernetes-validate where python3 finds them.
set -euo pipefail

scripts=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
deploy=$scripts/../deploy
if [ "${3:-}" != inside ]; then
  exec "$scripts/layer.sh" bash "$scripts/served.sh" "$(realpath "$1")" "$(realpath "$2")" inside
fi
holdfast=$1 promtool=$2
# Not /tmp itself: a log that somebody left there may say "ready" before this node is.
cd "$(mktemp -d)"

python3 -m kubernetes_validate --strict --no-warn "$deploy/kubernetes.yaml"
"$promtool" check rules "$deploy/alerts.yml"
"$promtool" test rules "$deploy/alerts_test.yml"
# The queries of the dashboard, as rules: promtool reads nothing else offline.
python3 - "$deploy/dashboard.json" >dashboard.yml <<'END'
import json, sys
panels = json.load(open(sys.argv[1]))["panels"]
queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
rules = [{"record": f"query:{n}", "expr": query.replace("$__rate_interval", "1m")} for n, query in enumerate(queries)]
json.dump({"groups": [{"name": "dashboard", "rules": rules}]}, sys.stdout)
END
"$promtool" check rules dashboard.yml

head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n' >remotes.key
HOLDFAST_REMOTES_KEY_FILE=$PWD/remotes.key "$holdfast" dev >dev.log 2>&1 &
until grep -qsx ready dev.log; do
  kill -0 $! || { cat dev.log; exit 1; }
  sleep 0.1
done
# The first stream adds a Raft group, with metrics of its own.
"$holdfast" stream create metrics --timeout 60 >/dev/null
curl -fs http://127.0.0.1:7600/metrics | "$promtool" check metrics
python3 "$scripts/openapi.py" http://127.0.0.1:7600
