#!/usr/bin/env bash
# Usage: hunt-properties.sh SEED PACKAGE...
# Runs the property tests with the given seed, or with a fresh one if SEED is empty.
set -euo pipefail

seed=${1:-$((RANDOM << 30 | RANDOM << 15 | RANDOM))}
shift
log=$(mktemp)
trap 'rm "$log"' EXIT

status=0
RAPID_SEED=$seed "$GO" test -vet=off -tags sqlite -count=1 -run '^TestProp' "$@" | tee "$log" || status=$?
if grep -qE '\[(build failed|setup failed|no tests to run)\]' "$log"; then
  exit 1
fi
((status != 0)) || exit 0
failed=$(grep -oE '^--- FAIL: [[:alnum:]_]+' "$log" | sed 's/.* //' | xargs)
echo "$failed failed
  reproduce: make hunt-properties SEED=$seed"
exit 1
