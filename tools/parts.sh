# shellcheck shell=bash
# The parts of `./run-tests full`. Every step of run-tests belongs to a group, and every group to one part or to several shards.
# tools/check-parts.sh verifies that the parts together leave nothing out.

groups=(lints dependencies units simulations seeds model-mutations mutations clients faults soak)
# Raise a number when its parts come near an hour. Shards take mutations and test files in turn, so new ones need no entry here.
declare -A shards=([mutations]=2 [clients]=4)

list_parts() {
  local group
  for group in "${groups[@]}"; do
    if [ -n "${shards[$group]-}" ]; then seq -f "$group-%g" "${shards[$group]}"; else echo "$group"; fi
  done
}

# is_among WORD WORDS...
is_among() {
  local word
  for word in "${@:2}"; do [ "$word" != "$1" ] || return 0; done
  return 1
}
