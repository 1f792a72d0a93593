#!/usr/bin/env bash
# Writes $BIN/race/go.mod, which replaces hashicorp/raft with a patched copy for race detector runs.
#
# Raft reads a member's ID without the lock that guards it (github.com/hashicorp/raft/issues/681).
# The race is harmless here, because the ID never changes, but the detector occasionally reports it.
set -euo pipefail

dir=$BIN/race
rm -rf "$dir"
mkdir -p "$dir"
"$GO" mod download github.com/hashicorp/raft
cp -R "$("$GO" list -m -f '{{.Dir}}' github.com/hashicorp/raft)" "$dir/raft"
chmod -R u+w "$dir/raft"
# Hide the enclosing checkout from git, which would otherwise skip the patch silently.
GIT_CEILING_DIRECTORIES=$dir git -C "$dir/raft" apply "$PWD/nodes/group/raftwire/race.patch"
grep -q 'id := s.peer.ID' "$dir/raft/replication.go"
cp go.mod go.sum "$dir"
"$GO" mod edit -replace "github.com/hashicorp/raft=$dir/raft" "$dir/go.mod"
