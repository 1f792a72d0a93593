#!/usr/bin/env bash
# Usage: dist.sh VERSION PLATFORMS
# Builds all release files into $BIN/dist. The same commit and tools give the same bytes.
set -euo pipefail

export VERSION=$1
platforms=$2 stage=$BIN/stage
shopt -s nullglob

for tool in git dh python3 npm; do
  command -v $tool > /dev/null || { echo "make dist needs $tool: see CONTRIBUTING.md"; exit 1; }
done
rm -rf "$BIN/dist" "$stage"
mkdir -p "$stage/dist"

{
  echo "dist: $stage/go"
  sed "${platforms:+s/targets: .*/targets: [$platforms]/}" packaging/goreleaser.yaml
} > "$stage/goreleaser.yaml"
"$GORELEASER" release --snapshot --parallelism 1 --timeout 2h --config "$stage/goreleaser.yaml"
mv "$stage"/go/*.tar.gz "$stage/dist"

# Unlike GoReleaser, debhelper generates the scripts that create the user and restart the service.
for archive in "$stage"/dist/*_linux_*.tar.gz; do
  name=$(basename "$archive" .tar.gz)
  tar -xzf "$archive" -C "$stage"
  GOARCH=${name##*_} tools/scripts/deb.sh "$VERSION" "$stage/$name"
  mv "$BIN"/deb/*.deb "$stage/dist"
done
make wheel npm chart-archive CLIENTS="$stage/dist" CHARTS="$stage/dist"

sums=$(export LC_ALL=C && cd "$stage/dist" && sha256sum -- *)
tee "$stage/dist/SHA256SUMS" <<< "$sums"
mv "$stage/dist" "$BIN/dist"
rm -r "$stage"
[[ -z $(git status --porcelain) ]] || echo 'WARNING: the source archive lacks the uncommitted changes in this checkout.' >&2
