#!/usr/bin/env bash
# Usage: build-revision.sh REVISION ABSOLUTE_OUTPUT_DIR
# Builds lockstepd and lockstep from a git revision, and its clients in the subdirectory "source". The
# binaries report that revision's version, followed by the commit hash.
set -euo pipefail

out=$2
commit=$(git rev-parse --quiet --verify --short=9 "$1^{commit}") ||
  { echo "unknown revision '$1': set FROM to a commit or tag, and run git fetch --unshallow if this clone is shallow" >&2; exit 1; }
source=$out/source
rm -rf "$out" && mkdir -p "$source"
git archive "$commit" | tar -x -C "$source"

MAKEFLAGS= make --no-print-directory -C "$source" service GO="$GO" BIN="$out" VERSION="\$(RELEASE)-g$commit"
(cd "$source/client/typescript" && npm ci --ignore-scripts --no-audit --no-fund && npm run --silent build)
mvn -B -q -f "$source/client/java" compile dependency:copy-dependencies -DincludeScope=runtime
