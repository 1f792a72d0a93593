#!/usr/bin/env bash
# Usage: fuzz.sh DURATION REGEXP K/N
# Runs the matching fuzzers in every Nth package, starting with the Kth.
set -euo pipefail

duration=$1 pattern=${2:-.} shard=${3%/*} shards=${3#*/}
log=$(mktemp)
trap 'rm "$log"' EXIT

fuzz() {
  # Fuzzers that start a cluster would otherwise spend all their time minimizing one input.
  "$GO" test -vet=off -run '^$' -fuzz "^$target\$" -fuzztime "$duration" -fuzzminimizetime 10x "$package" 2>&1 | tee "$log"
}

index=0 ran=0
for package in $(grep -rl --include='*_test.go' --exclude-dir=bin '^func Fuzz' . | sed 's|/[^/]*$||' | LC_ALL=C sort -u); do
  ((index++ % shards == shard - 1)) || continue
  for target in $(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' "$package"/*_test.go | grep -E "$pattern"); do
    echo "--- $package $target"
    ran=$((ran + 1))
    if fuzz; then
      grep -q '^fuzz: elapsed' "$log" || { echo "$target did not fuzz"; exit 1; }
      continue
    fi
    input=$(sed -n 's|.*Failing input written to testdata/fuzz/||p' "$log")
    [[ -n $input ]] || exit 1 # a build error, or a regression on a stored input
    "$(dirname "$0")/finding.sh" "$target failed on $package/testdata/fuzz/$input
  reproduce: go test $package -run $input"
  done
done
((ran > 0)) || { echo "no fuzzer matches '$pattern' in shard $3"; exit 1; }
