#!/usr/bin/env bash
# Docker announces the exit of a container before its list shows the exit.
#
# Expected: after the event `die`, a list of the containers has the container as exited.
# What happens: the list still has it as running while the engine removes its network, for some tens of milliseconds. No
# further event follows. A program that lists the containers after each event keeps a wrong state. An inspection is
# right, because it waits for that removal.
set -euo pipefail
. "$(dirname "$0")/lib/docker.sh"
output=$(docker_run '
get() { curl -sN --unix-socket "${DOCKER_HOST#unix://}" "http://docker/$1"; }
docker network create lan >/dev/null
for trial in 1 2 3 4 5 6 7 8; do
  docker run -d --network lan --name "web$trial" busybox sleep 1 >/dev/null
  read -r _ < <(get "events?filters=%7B%22event%22:%5B%22die%22%5D%7D")
  listed=$(get "containers/json?all=1&limit=1" | grep -o "\"State\":\"[a-z]*\"" | cut -d\" -f4)
  echo "after die: listed as $listed, inspected as $(docker inspect -f "{{.State.Status}}" "web$trial")"
done')
echo "$output"
grep -qx 'after die: listed as running, inspected as exited' <<<"$output"
