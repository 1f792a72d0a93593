#!/usr/bin/env bash
# Prints the licenses and notices of the modules in lockstepd and lockstep. Fails if a module has none.
set -euo pipefail
shopt -s nullglob nocaseglob
export LC_ALL=C

echo 'The Lockstep binaries include these unmodified modules. To get their source, run "go mod download MODULE@VERSION".'
echo "They also contain Go's runtime and standard library, which have the same license as golang.org/x/sys."

format='{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}'
for system in linux darwin; do
  GOOS=$system CGO_ENABLED=0 "${GO:-go}" list -deps -f "$format" ./cmd/lockstepd ./cmd/lockstep
done | sort -u | while read -r module folder; do
  licenses=("$folder"/licen[cs]e* "$folder"/copying*)
  if ((${#licenses[@]} == 0)); then
    echo "$module has no license in $folder" >&2
    exit 1
  fi
  printf '\n======== %s\n\n' "$module"
  cat "${licenses[@]}" "$folder"/notice*
done
