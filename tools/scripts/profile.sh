#!/usr/bin/env bash
# Usage: profile.sh OUTPUT
# Records a CPU profile of a local cluster under native and Redis load.
set -euo pipefail

dir=$(mktemp -d)
export LOCKSTEP_DATA=$dir/data
cp "$BIN/release/lockstepd" "$dir"
"$dir/lockstepd" dev --redis 127.0.0.1:0 > "$dir/log" 2>&1 &
cluster=$!
trap 'kill $cluster; wait; rm -r "$dir"' EXIT
sleep 5

for admin in $(sed -n 's/.*"admin": "\(.*\)".*/\1/p' "$dir/data/dev.json"); do
  curl -fsS -o "$dir/${admin##*:}.prof" "http://$admin/debug/pprof/profile?seconds=40" &
  recorders+=($!)
done

"$BIN/release/lockstep" bench --clients 1,256 --each --runs 1 --duration 10s
port=$(sed -n '/"redis": /{s/.*:\([0-9]*\)".*/\1/p;q}' "$dir/data/dev.json")
script='if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end
return redis.call("set", KEYS[1], ARGV[1], "nx", "px", 9999)'
timeout 12 redis-benchmark -q -l -c 64 -r 5000 -p "$port" EVAL "$script" 1 key:__rand_int__ holder > /dev/null || (($? == 124))

for recorder in "${recorders[@]}"; do
  wait "$recorder"
done
"$GO" tool pprof -proto -output "$1" "$dir"/*.prof
