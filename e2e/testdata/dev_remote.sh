#!/usr/bin/env bash
# Usage: dev_remote.sh REPOSITORY
# Run by TestDevFromAnotherContainer in new network, mount and PID namespaces. This shell acts as
# the application container, and the cluster runs in a second network namespace named "server".
set -euxo pipefail
export no_proxy='*' PYTHONPATH=$1/client/python LOCKSTEP_CONFIG=/dev/null
page=$1/docs/deploy/docker.md
mount -t tmpfs tmpfs /run
cd /run
trap 'cat log' EXIT
install "$(command -v lockstep)" . # other users may not have access to the build directory
printf '127.0.0.1 localhost\n10.0.0.1 lockstep\n' > hosts
mount --bind hosts /etc/hosts
ip netns add server
ip link add eth0 type veth peer name eth0 netns server
ip addr add 10.0.0.2/24 dev eth0
ip -n server addr add 10.0.0.1/24 dev eth0
for link in lo eth0; do
  ip link set $link up
  ip -n server link set $link up
done

start() {
  : > log
  ip netns exec server lockstepd dev "$@" >> log 2>&1 &
  until grep -q 'Press Ctrl-C' log; do kill -0 $!; sleep 0.2; done
}
stop() { kill $!; wait $!; }
fails() { ! "$@"; }
acquire() { curl -fsS http://lockstep:7410/lockstep.v1.LeaseService/Acquire -d "{\"path\": \"$1\"}" "${@:2}"; }
# Downloads credentials using the command in file $1, then checks for a production-sized token.
connect() {
  eval "$(grep -o 'curl .*--create-dirs.*//lockstep:.*' "$1")"
  lockstep lock /cli -- printenv LOCKSTEP_TOKEN | grep -Ex '[0-9]{16}'
}

# By default, nothing is exposed.
start --data private --nodes 1
for port in 7410 7411 7421; do fails bash -c ": < /dev/tcp/lockstep/$port"; done
fails ip netns exec server curl -fs http://127.0.0.1:7410/client/client-key.pem
[[ $(stat -c %a private/client/client-key.pem) == 600 ]]
stop

start --data volume --insecure-host lockstep --redis 0.0.0.0:6379
grep WARNING log
ip netns exec server lockstepd health --ready --admin-listen 127.0.0.1:7421 --wait 30s
connect log
python3 -c $'import lockstep\nwith lockstep.lock("/python"): pass'
for transport in quic tcp; do
  setpriv --reuid 1000 --regid 1000 --clear-groups ./lockstep lock /volume --data volume --transport $transport -- true
done
curl -fsS -o /dev/null --cacert data/client/ca.pem https://lockstep:7413/
[[ $(redis-cli -h lockstep SET demo secret NX PX 30000) == OK ]]
acquire /http
acquire /web-ui -H 'Origin: http://lockstep:7410'
fails acquire /cross-site -H 'Origin: http://example.com'
fails curl -fs -H 'Host: rebound.example.com' http://lockstep:7410/client/client-key.pem
fails curl -fs --path-as-is http://lockstep:7410/client/../n1/node-key.pem
stop

# Some CI systems only resolve a service name in the job container. A single node must still work.
documented=$(sed -n 's/.*command: \[\(dev,.*\)\]/\1/p' "$page" | uniq | tr -d ,)
: > log
ip netns exec server sh -c "umount /etc/hosts && exec lockstepd $documented --data single" >> log 2>&1 &
until grep -q 'Press Ctrl-C' log; do kill -0 $!; sleep 0.2; done
connect "$page"
acquire /http
stop
