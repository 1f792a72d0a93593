#!/usr/bin/env bash
# Follows the README's quick start in a fresh clone of HEAD: with empty caches, with only Go, make
# and git in the PATH, and as an unprivileged user.
set -euo pipefail

if [[ ${1:-} != --in-clone ]]; then
  home=$(mktemp -d)
  trap 'chmod -R u+w "$home"; rm -rf "$home"' EXIT
  git clone --quiet --no-hardlinks . "$home/lockstep"
  # Keep the network settings, which may be stored in the real home directory.
  run=(env -u CI -u STRICT -u MAKEFLAGS -u GOFLAGS -u GOCACHE -u GOMODCACHE -u GOPATH -u XDG_CACHE_HOME -u LOCKSTEP_DATA
    HOME="$home" GOPROXY="$(go env GOPROXY)" GOSUMDB="$(go env GOSUMDB)")
  if ((EUID == 0)); then
    chown -R 65534:65534 "$home"
    run+=(setpriv --reuid 65534 --regid 65534 --clear-groups)
  fi
  cd "$home/lockstep"
  "${run[@]}" .ci/bare tools/scripts/quickstart.sh --in-clone
  exit
fi

# block N prints the README's Nth code block.
block() {
  awk -v n="$1" '/^```/ { fences++; next } fences == 2 * n - 1' README.md
}

log=$HOME/run.log
: > "$log"
bash -c "exec $(block 1)" > >(tee "$log") 2>&1 &
cluster=$!
trap 'kill $cluster; wait $cluster || true' EXIT
until grep -q 'The cluster is healthy' "$log"; do
  kill -0 $cluster
  sleep 1
done
echo "The cluster was ready after ${SECONDS}s."
bash -ec "$(block 2)" | grep -E '^holding with token [0-9]{16}$'
SECONDS=0
make test
echo "make test took ${SECONDS}s."
