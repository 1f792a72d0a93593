#!/usr/bin/env bash
# Usage: mutants-clients.sh [REGEXP]
# Applies each client mutant to a copy of the checkout. For each "Caught by: TEST MESSAGE" line of
# the patch, that conformance test must fail with that message.
set -euo pipefail

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git ls-files -z | tar -c --null -T - | tar -x -C "$copy"
ln -s "$PWD/client/typescript/node_modules" "$copy/client/typescript/"
cd "$copy"
export LOCKSTEP_E2E_BIN=$BIN

status=0
patches=$(printf '%s\n' e2e/conformance/testdata/mutants/*.patch | grep -E "${1:-}")
for patch in $patches; do
  git apply "$patch"
  while read -r _ _ test message; do
    if ! "$BIN/conformance.test" -test.run "$test" &> output && grep -qF "$message" output; then
      echo "PASS: $test catches ${patch##*/}"
    else
      cat output
      echo "FAIL: $test does not catch ${patch##*/}"
      status=1
    fi
  done < <(grep '^Caught by: ' "$patch")
  git apply --reverse "$patch"
done
exit $status
