#!/bin/sh
# Rebuilds the time zone database that nodes embed. Requires zic and zip.
# Usage: zones.sh [tzdata.zi]
set -eu
source=${1:-/usr/share/zoneinfo/tzdata.zi}
archive=$PWD/nodes/schedule/zones.zip
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

zic -b fat -r @0 -d "$work" "$source"
sed -n '1s/^# version //p' "$source" | tee "$work/version"
cd "$work"
# Fixed timestamps and order make the archive reproducible.
find . -type f -exec touch -t 200001010000 {} +
rm -f "$archive"
find . -type f | LC_ALL=C sort | zip -q -9 -X -@ "$archive"
