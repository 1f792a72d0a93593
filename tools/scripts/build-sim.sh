#!/usr/bin/env bash
# Usage: build-sim.sh guest|native|node [--mutants]
# Builds an instrumented binary into $BIN, or with --mutants into $BIN/mutants:
#   guest   the simulation for WebAssembly
#   native  the simulation for this machine
#   node    a lockstepd that records what it applies, for chaos tests
set -euo pipefail

kind=$1
shift
out=$BIN${1:+/mutants}
weave=("$GO" run ./sim/overlay/weave --out "$out/overlay/$kind" "$@")
overlay=$out/overlay/$kind/overlay.json

case $kind in
  guest)
    "${weave[@]}"
    # Omit paths and VCS data so that the binary is reproducible and its machine code stays cached.
    GOOS=wasip1 GOARCH=wasm tools/scripts/compile.sh 'the WebAssembly simulation' 2 "$GO" build -v -overlay "$overlay" \
      -modfile=sim/guest.mod -tags probes -trimpath -buildvcs=false -ldflags '-s -w' -o "$out/guest.wasm" ./sim/guest
    ;;
  native)
    rm -f "$out/world.test" # if the build fails, `make hunt` must not find a stale binary
    "${weave[@]}" --runtime "$("$GO" env GOROOT)" --module-cache "$("$GO" env GOMODCACHE)"
    export CGO_ENABLED=0 # cgo starts threads, and a deterministic run has only one
    flags=(-overlay "$overlay" -tags probes,wazero)
    # `go test -c` cannot report progress, so compile the dependencies first.
    tools/scripts/compile.sh 'the native simulation' 2 "$GO" build -v "${flags[@]}" ./sim/runner
    "$GO" test -c -vet=off "${flags[@]}" -o "$out/world.test" ./sim/runner
    ;;
  node)
    "${weave[@]}"
    tools/scripts/compile.sh 'lockstepd with probes' 1 "$GO" build -v -overlay "$overlay" \
      -tags probes -ldflags '-s -w' -o "$out/chaos/lockstepd" ./cmd/lockstepd
    ;;
  *) exit 64 ;;
esac
