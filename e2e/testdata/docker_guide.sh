#!/usr/bin/env bash
# Usage: docker_guide.sh REPOSITORY
# Run by TestDockerGuide in an empty directory, in new network, mount and PID namespaces. This shell
# is the workstation. The machines n1, n2 and n3 each have a network namespace and a Docker daemon.
set -euxo pipefail
repository=$1 work=$PWD
guide=$repository/docs/deploy/docker.md linux_guide=$repository/docs/deploy/linux.md
machines=(n1 n2 n3) daemons=() cgroup=lockstep-test-$SRANDOM
export DOCKER_HOST=unix:///run/workstation.sock DOCKER_CONFIG=$work/cli no_proxy='*'
unset DOCKER_BUILDKIT DOCKER_CONTEXT MAKEFLAGS

sudo() { "$@"; }
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    ((SECONDS < deadline))
    sleep 1
  done
}

# blocks PAGE HEADING LANGUAGE reads a section's code blocks into the array "blocks".
blocks() {
  mapfile -d $'\f' -t blocks < <(awk -v heading="## $2" -v fence='```'"$3" '
    /^## / { inSection = $0 == heading }
    /^```/ { if (inBlock) printf "\f"; inBlock = inSection && $0 == fence; next }
    inBlock' "$1")
  ((${#blocks[@]}))
}

on() { DOCKER_HOST=unix:///run/$1.sock "${@:2}"; }

# run_section HEADING runs a section's shell blocks in order. A block's first line says where it runs.
run_section() {
  local block machine
  blocks "$guide" "$1" sh
  for block in "${blocks[@]}"; do
    case $block in
      '# On each machine'*) for machine in "${machines[@]}"; do on "$machine" eval "${block//n1/$machine}"; done ;;
      '# On one machine'*) on n1 eval "$block" ;;
      *) eval "$block" ;;
    esac
  done
}

# start_daemon NAME [WRAPPER...]
start_daemon() {
  # The daemon writes to these directories regardless of its options.
  "${@:2}" unshare --mount sh -ec 'for dir in /etc/docker /run/docker /opt; do mount -t tmpfs tmpfs $dir; done; exec dockerd "$@"' sh \
    --host "unix:///run/$1.sock" --pidfile "/run/$1.pid" --exec-root "/run/$1" --data-root "$work/docker-$1" \
    --cgroup-parent "/$cgroup" --group root > "$work/$1.log" 2>&1 &
  daemons+=($!)
  eventually on "$1" docker info > /dev/null
}

clean_up() {
  local status=$? machine
  set +ex
  if ((status)); then
    tail -n 5 "$work"/*.log
    for machine in "${machines[@]}"; do on "$machine" docker logs --tail 20 "$machine"; done
  fi
  ((${#daemons[@]})) && kill "${daemons[@]}" && wait "${daemons[@]}"
  find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -exec rmdir {} +
}

start_machines() {
  mount -t tmpfs tmpfs /run
  mkdir -p /run/docker /etc/docker
  ip link set lo up
  ip link add lan up type bridge
  ip addr add 10.0.0.100/24 dev lan
  start_daemon workstation
  iptables -I FORWARD -i lan -o lan -j ACCEPT # Docker may drop bridged packets by default
  for machine in "${machines[@]}"; do
    ip netns add "$machine"
    ip link add "$machine" up master lan type veth peer name eth0 netns "$machine"
    ip -n "$machine" addr add "10.0.0.${machine#n}/24" dev eth0
    for link in lo eth0; do ip -n "$machine" link set $link up; done
    start_daemon "$machine" nsenter "--net=/run/netns/$machine"
  done
}

# Builds the Go image from the local toolchain and serves the module cache, so that no registry is needed.
import_go_image() {
  local tools
  mapfile -t tools < <(type -P bash date make mkdir printenv sort)
  mkdir -p base/bin
  mkdir -m 1777 base/tmp
  cp -rL "$(go -C "$repository" env GOROOT)" base/go
  cp "${tools[@]}" base/bin
  ln -s bash base/bin/sh
  ldd "${tools[@]}" | grep -oP '\s\K/\S+' | sort -u | xargs cp --parents -L -t base
  python3 -m http.server --bind 10.0.0.100 --directory "$(go env GOMODCACHE)/cache/download" 8000 > modules.log 2>&1 &
  go_image=$(grep -oP '^FROM .*\Kgolang:[0-9.]+' "$repository/packaging/container/Dockerfile")
  tar -C base -c . | docker import -c 'ENV PATH=/bin:/go/bin HOME=/root GOPROXY=http://10.0.0.100:8000' - "$go_image"
  rm -rf base
}

test_build() {
  cd "$repository"
  run_section 'Build the image'
  cd "$work"
  image=$(docker images --format '{{.Repository}}:{{.Tag}}' lockstep)
  docker cp "$(docker create "$image"):/usr/bin" bin
  PATH=$work/bin:$PATH
}

test_dev_cluster() {
  local transport port
  run_section 'Run a development cluster'
  for transport in quic tcp; do lockstep lock /dev --transport $transport -- printenv LOCKSTEP_TOKEN | grep -Ex '[0-9]{16}'; done
  PYTHONPATH=$repository/client/python python3 -c $'import lockstep\nwith lockstep.lock("/python"): pass'
  curl -fsS http://127.0.0.1:7410/lockstep.v1.LeaseService/Acquire -d '{"path": "/http"}'
  # Other machines must not reach the published ports.
  for port in 7410 7411; do
    if ip netns exec n1 timeout 5 bash -c ": < /dev/tcp/10.0.0.100/$port"; then return 1; fi
  done
  docker rm -fv lockstep-dev
  rm -r data
}

test_compose() {
  mkdir app
  cp bin/lockstep app
  blocks "$guide" 'Docker Compose' yaml
  echo "${blocks[0]}" > app/compose.yaml
  printf '%s\n' "FROM $go_image" 'COPY lockstep /bin' 'USER 1000' \
    'CMD lockstep status && lockstep lock /app -- printenv LOCKSTEP_TOKEN' > app/Dockerfile
  docker-compose --project-directory app up -d
  local exit_code
  exit_code=$(docker wait app-app-1)
  docker logs app-app-1 | tee app/output
  [[ $exit_code == 0 && $(< app/output) != *Warning* ]]
  grep -Ex '[0-9]{16}' app/output
  curl -fsS -o /dev/null http://127.0.0.1:7410/
  docker-compose --project-directory app down -v
}

test_production() {
  blocks "$linux_guide" '2. Create the certificates' sh
  eval "${blocks[0]}"
  blocks "$linux_guide" '3. Configure the nodes' yaml
  for machine in "${machines[@]}"; do
    sed "/^node:/s/n1/$machine/; /^advertise:/s/10.0.0.1/10.0.0.${machine#n}/" <<< "${blocks[0]}" > "$machine/node.yaml"
    docker save "$image" | on "$machine" docker load
  done
  run_section 'Run a production cluster'
  lockstep set /kept value
  for machine in "${machines[@]}"; do
    eventually on "$machine" docker run --rm -v lockstep-backups:/backups:ro "$image" backup inspect /backups
    eventually is_healthy "$machine"
    on "$machine" docker restart "$machine"
    lockstep status --wait 1m
  done
  [[ $(lockstep get /kept) == value ]]
}

is_healthy() { [[ $(on "$1" docker inspect --format '{{.State.Health.Status}}' "$1") == healthy ]]; }

trap clean_up EXIT
start_machines
import_go_image
test_build
test_dev_cluster
test_compose
test_production
