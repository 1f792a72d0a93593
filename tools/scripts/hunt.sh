#!/usr/bin/env bash
# Usage: hunt.sh lockstep-sim hunt ...
# Runs a search. A run that proves a bug fails it. Inconclusive runs are reported as new findings.
set -euo pipefail

log=$(mktemp)
trap 'rm "$log"' EXIT

status=0
"$@" | tee -i "$log" || status=$?
# Only vacuous (14) and undecided (15) runs are inconclusive. Nondeterminism is not, because it
# overrides a safety verdict.
((status == 14 || status == 15)) || exit "$status"
failures=$(grep -E '^(Seed [0-9]+ failed|  reproduce)' "$log") || exit "$status"
# Treat a failure on many seeds as a regression, since earlier searches would have found it.
(($(grep -c '^Seed' <<< "$failures") < 5)) || exit "$status"
"$(dirname "$0")/finding.sh" "$failures"
