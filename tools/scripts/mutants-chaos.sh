#!/usr/bin/env bash
# Checks that chaos tests on real processes can fail: a mutant must cause a safety violation, and a
# run without clients must be reported as vacuous.
set -euo pipefail

dir=$BIN/mutants/chaos
safety=10 vacuous=14

chaos() {
  status=0
  "$BIN/lockstep-sim" chaos --lockstepd "$dir/lockstepd" --out "$dir/failures" "$@" || status=$?
}

for _ in 1 2 3 4; do
  chaos --plan sim/testdata/chaos/leader_dies_while_a_holder_is_paused.plan --with-mutant old-deadlines-after-election
  ((status == 0)) || break
done
((status == safety)) || { echo "FAIL: the mutant was not caught (exit code $status)"; exit 1; }

printf 'plan 2\nseed 7\nset duration=1s\n' > "$dir/empty.plan"
chaos --plan "$dir/empty.plan"
((status == vacuous)) || { echo "FAIL: a run without clients exited with $status, want $vacuous"; exit 1; }
echo 'PASS: both runs failed as expected'
