#!/usr/bin/env bash
# Usage: compile.sh LABEL MINUTES go build -v ...
# Runs a Go build, and replaces its list of modules and packages with an occasional progress line.
# MINUTES is roughly how long the first build takes on two cores. A cached build prints nothing.
set -euo pipefail

label=$1 minutes=$2
shift 2

GOGC=${GOGC:-400} "$@" 2>&1 | {
  modules=0 packages=0 next_report=0
  while IFS= read -r line; do
    if [[ $line == 'go: downloading '* ]]; then
      status="$((++modules)) modules downloaded"
    elif [[ $line =~ ^[[:alnum:]_./-]+$ ]]; then
      status="$((++packages)) packages compiled"
    else
      printf '%s\n' "$line"
      continue
    fi
    if ((next_report == 0)); then
      echo "Building $label (about $minutes min on two cores, the first time)"
    elif ((SECONDS >= next_report)); then
      echo "  ${SECONDS}s: $status"
    else
      continue
    fi
    next_report=$((SECONDS + 20))
  done
} >&2
