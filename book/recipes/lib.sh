# The functions that recipes use. `run` starts this in an overlay: lib.sh PAGE BINARY
#
#   section TITLE       selects the section with this heading
#   run_block           runs the section's next shell block verbatim
#   start_block LOG     the same in the background, as process $background, with its output in LOG.log
#   print_block KIND    prints the section's next block of this kind
#   skip WHY            skips the rest of the section
#
# A recipe fails if it does not cover every heading and every shell block of its page.
# shellcheck shell=bash
set -eEuo pipefail
shopt -s expand_aliases

page=$1 bin=$2 here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
work=/tmp/recipes
title=''
mkdir -p $work/blocks $work/run/target $work/bin
# A copy, because other users may be unable to read the checkout.
install "$bin" $work/bin/holdfast
ln -s $work/bin $work/run/target/debug
ln -s $work/bin $work/run/target/dist
ln -s "$(realpath "$here/../../net")" $work/run/net
export DPKG_DEB_COMPRESSOR_LEVEL=0 # a package is made quickly
export PATH=$work/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
trap 'echo "FAILED: $page.md, $title, line $LINENO of the recipe" >&2; tail -n 5 $work/*.log >&2 2>/dev/null' ERR

echo 0 >$work/blocks/seen # awk tells two files apart only if the first has a line
# A page includes its subpages, PAGE/*.md. Headings must be unique across them.
sources=("$here/../src/$page.md")
[ ! -d "$here/../src/$page" ] || sources+=("$here/../src/$page"/*.md)
# Write each block to a file named by its number and kind. `headings` lists all headings, `of` that of each block.
awk -v to=$work/blocks '
  /^```/ && !inside { kind = substr($0, 4); file = sprintf("%s/%03d.%s", to, n++, kind == "" ? "text" : kind)
                      printf "" > file; print kind "\t" heading > (to "/of"); inside = 1; next }
  /^```/ { close(file); inside = 0; next }
  inside { print > file; next }
  /^#/ { heading = $0; sub(/^#+ /, "", heading); print heading > (to "/headings") }
' "${sources[@]}"

section() {
  title=$1
  grep -qxF "$title" $work/blocks/headings || { echo "no heading: $title" >&2; false; }
  echo "$title" >>$work/blocks/done
  printf '  %s\n' "$title"
}

block() { # block KIND: sets `file` to the next block of this kind in the section
  local number
  number=$(awk -F '\t' -v kind="$1" -v title="$title" '
    NR == FNR { seen[$1]; next } $1 == kind && $2 == title && !(FNR in seen) { print FNR; exit }
  ' $work/blocks/seen $work/blocks/of)
  [ -n "$number" ] || { echo "no further $1 block here" >&2; false; }
  echo "$number" >>$work/blocks/seen
  file=$(printf '%s/%03d.%s' $work/blocks $((number - 1)) "$1")
}

run_block() {
  block sh
  # shellcheck disable=SC1090 # it is a block of the page
  source "$file"
}

start_block() {
  block sh
  # shellcheck disable=SC1090
  source "$file" >"$work/$1.log" 2>&1 &
  background=$!
}

print_block() { # print_block KIND
  block "$1"
  cat "$file"
}

skip() { # skip WHY
  printf '    not run: %s\n' "$1"
  awk -F '\t' -v title="$title" '$2 == title { print NR }' $work/blocks/of >>$work/blocks/seen
}

check_coverage() {
  local uncovered
  uncovered=$(
    grep -vxFf $work/blocks/done $work/blocks/headings || true
    awk -F '\t' 'NR == FNR { seen[$1]; next } $1 == "sh" && !(FNR in seen) { print "a shell block of " $2 }' \
      $work/blocks/seen $work/blocks/of
  )
  [ -z "$uncovered" ] || { printf 'no recipe for:\n%s\n' "$uncovered" >&2; false; }
}

within() { # within SECONDS COMMAND...: repeats it until it succeeds
  local until=$((SECONDS + $1))
  shift
  until "$@" >$work/within.log 2>&1; do
    [ $SECONDS -lt $until ] || { echo "timed out: $*" >&2; false; }
    sleep 0.1
  done
}

# Stand-ins for the commands that the pages use.
sudo() { # this is root
  case "$1" in
    -u) setpriv --reuid "$2" --regid "$2" --clear-groups "${@:3}" ;;
    apt) dpkg -i "$3" ;; # there is no network
    *) "$@" ;;
  esac
}
curl() { command curl --no-progress-meter "$@"; }
cargo() { # built already
  case "$*" in
    'run -- '*) holdfast "${@:3}" ;;
    build*) ;;
    *) command cargo "$@" ;;
  esac
}

cd $work/run
# shellcheck source=/dev/null
source "$here/$page.sh"
check_coverage
