# Follows the documented migration steps for TestRedisMigrationGuide. $1 is the repository root.
set -ex
mount -t tmpfs none /run
echo '10.0.0.9 locks.example.com' >hosts
mount --bind hosts /etc/hosts
ip link set lo up
ip link add switch up type bridge
ip address add 10.0.0.9/24 dev switch

start() {
  ip netns exec "n$1" lockstepd serve --config "n$1/node.yaml" >>"n$1/log" 2>&1 &
  pid[$1]=$!
}

reconfigure() {
  for i in 1 2 3; do
    cat "$1" >>n$i/node.yaml
    kill "${pid[i]}"
    wait "${pid[i]}"
    start $i
    lockstep status --wait 1m >/dev/null
  done
}

. ./install-1.sh
for i in 1 2 3; do
  ip netns add n$i
  ip link add cable$i up master switch type veth peer name eth0 netns n$i
  ip -n n$i address add 10.0.0.$i/24 dev eth0
  ip -n n$i link set eth0 up
  ip -n n$i link set lo up
  sed "s/^node: n1/node: n$i/; s/^advertise: 10.0.0.1/advertise: 10.0.0.$i/; s,/etc/lockstep/,,; s,/var/lib/lockstep,data," \
    install-1.yaml >n$i/node.yaml
  start $i
done
. ./install-2.sh
lockstep acl allow operator / admin
echo done: installed

reconfigure redis-1.yaml
. ./redis-1.sh
cp n1/ca.pem .
python3 redis-1.python
. ./redis-2.sh
until . ./redis-2.sh | grep orders:42; do sleep 0.2; done
echo done: moved

. ./redis-3.sh
reconfigure redis-2.yaml
cp "$1/packaging/haproxy/haproxy.cfg" .
. ./redis-4.sh >reply
grep -x OK reply
echo done: balanced

# n1 still reaches the clients and HAProxy. The pause lets the health checks take effect.
ip -n n1 route add blackhole 10.0.0.2/31
sleep 7
for _ in 1 2 3; do
  eval "$(grep '^redis-cli' redis-4.sh)" | grep -x OK
done
python3 redis-1.python
echo done: failed over
