# Only a pod can create the first administrator, because that takes the secret in its data directory.
user() {
  password=/etc/holdfast-$1/password name=$2
  shift 2
  holdfast user password "$name" <"$password" 2>/dev/null || holdfast user add "$name" "$@" <"$password"
}
# The setup job waits for the last step.
setup() {
  users=$(holdfast user list) || return
  case $users in
    # The cluster was set up before, and keeps its current rules and administrators.
    *chart-backup*) ;;
    *) holdfast cluster rules $SETUP_FLAGS && user admin "$ADMIN" --admin && holdfast user roles "$ADMIN" --admin ;;
  esac &&
    holdfast role set chart-backup --grant read:export --grant read:cluster &&
    user backup chart-backup --role chart-backup
}
if [ "${SETUP_POD:-}" = "$HOLDFAST_NAME" ]; then
  (export HOME=/nonexistent; until sleep 2 && setup; do :; done) &
fi
bootstraps() {
  [ "${BOOTSTRAP_STATE:-}" = new ] || return
  # Bootstrap ends even if Helm was interrupted before its last hook, or the operator has left the config map in place.
  if ! [ "$(date +%s)" -lt "${BOOTSTRAP_DEADLINE:-0}" ]; then
    echo "not bootstrapping: the bootstrap config map needs a deadline in the future, in seconds since 1970" >&2
    return 1
  fi
  # A pod that is not listed joins later, and would fail to start with bootstrap enabled.
  case $HOLDFAST_INITIAL_MEMBERS in
    *"$HOLDFAST_NAME"*) ;;
    *) return 1 ;;
  esac
}
if bootstraps; then
  exec holdfast serve --cluster-state new
fi
exec holdfast serve
