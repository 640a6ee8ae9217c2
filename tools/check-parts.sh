#!/usr/bin/env bash
# Checks that the parts of `./run-tests full` together run all that it runs. It builds nothing: steps only print their commands.
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "$1" >&2; exit 1; }
dry=$(mktemp -d)
trap 'rm -rf "$dry"' EXIT
cp -r run-tests tools "$dry"
: >"$dry/tools/console.sh"
cat >>"$dry/tools/seeds.sh" <<'STUBS'
for name in cargo need_python need_rust need_node begin_steps stop_if_failed; do eval "$name() { :; }"; done
at_idle_priority() { "$@"; }
finish() { wait; exit; }
step() { echo "${*//$reports/REPORTS}"; }
STUBS

mapfile -t parts < <(./run-tests full --list)
"$dry/run-tests" full | sort -u >"$dry/whole"
for part in "${parts[@]}"; do "$dry/run-tests" full "$part"; done | sort -u >"$dry/parts"

# A sharded step counts only if all its shards run. Each part installs just the packages that it needs.
missing=$(grep -v '^Debian packages ' "$dry/whole" | while read -r command; do
  count=$({ grep -F -- "$command --shard=" "$dry/parts" || true; } | sed -n '1s|.*/||p')
  if [ -z "$count" ]; then echo "$command"; else for index in $(seq "$count"); do echo "$command --shard=$index/$count"; done; fi
done | { grep -vxFf "$dry/parts" || true; })
[ -z "$missing" ] || fail "No part runs:"$'\n'"$missing"

suites=$(sed -n 's/^ *all) paths+=(\(.*\)).*/\1/p' compat-tests/run.sh)
while read -r file; do
  [[ " $suites " == *" ${file%%/*} "* ]] || fail "No part runs compat-tests/$file: add its folder to the suite 'all' in compat-tests/run.sh"
done < <(find compat-tests -name '.*' -prune -o -name node_modules -prune -o -name 'test_*.py' -printf '%P\n')
echo "${#parts[@]} parts run all $(wc -l <"$dry/whole") steps"
