#!/usr/bin/env bash
# Usage: pack.sh wheel|npm|chart ABSOLUTE_OUTPUT_DIR
# Packs a client or the Helm chart from a temporary copy, so that the result is reproducible.
set -euo pipefail

out=$2
mkdir -p "$out"
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT

case $1 in
  wheel)
    cp -r LICENSE client/python/{README.md,pyproject.toml,lockstep} "$source"
    python3 -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$source/dist" "$source"
    install -m 644 "$source"/dist/*.whl "$out"
    ;;
  npm)
    (cd client/typescript && npm run --silent build)
    cp -r client/typescript/{LICENSE,README.md,package.json,dist} "$source"
    cd "$source"
    chmod -R u=rwX,go=rX .
    npm pkg delete scripts devDependencies # installing the package must not run anything
    npm pack --loglevel warn --pack-destination "$out"
    ;;
  chart)
    cp -rL packaging/helm/lockstep/. LICENSE "$source"
    find "$source" -exec touch -d "@$SOURCE_DATE_EPOCH" {} + # Helm stores modification times
    "$HELM" package "$source" --destination "$out"
    ;;
  *) exit 64 ;;
esac
