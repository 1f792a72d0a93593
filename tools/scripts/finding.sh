#!/usr/bin/env bash
# Usage: finding.sh MESSAGE
# Reports a failure that fresh random input caused. Inside a tier, it is listed separately from
# regressions (see tools/tier). Otherwise it fails like any other check.
set -euo pipefail

echo "NEW FINDING: $1"
[[ -n ${TIER_FINDINGS:-} ]] || exit 1
echo "$1" >> "$TIER_FINDINGS"
