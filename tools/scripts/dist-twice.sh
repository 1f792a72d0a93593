#!/usr/bin/env bash
# Usage: dist-twice.sh MAKE_VARIABLE=VALUE...
# Builds the release for HEAD in two clones with different environments, and compares the checksums.
# It leaves the release files in $BIN/dist-check.
set -euo pipefail

clones=$(mktemp -d)
trap 'rm -rf "$clones"' EXIT
variables=(BIN=bin VULNDB= "$@")

build() {
  git clone --quiet . "$clones/$1"
  make -C "$clones/$1" dist "${variables[@]}"
}

build first
(umask 077 && TZ=Asia/Tokyo build second)
diff "$clones"/{first,second}/bin/dist/SHA256SUMS
mkdir -p "$BIN"
rm -rf "$BIN/dist-check"
mv "$clones/second/bin/dist" "$BIN/dist-check"
