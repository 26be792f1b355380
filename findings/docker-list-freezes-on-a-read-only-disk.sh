#!/usr/bin/env bash
# While Docker cannot write to its data directory, its list of containers keeps their old states.
#
# Expected: after `docker stop` has succeeded, `docker ps` no longer has the container.
# What happens: the list has it as running for good, because the engine updates the list only after it has saved the
# container's state. An inspection is right.
set -euo pipefail
. "$(dirname "$0")/lib/docker.sh"
output=$(docker_run '
docker run -d --network none --name web busybox sleep 1000 >/dev/null
mount --bind "$top/data/containers" "$top/data/containers"
mount -o remount,bind,ro "$top/data/containers"
docker stop -t 1 web >/dev/null && echo "the stop has succeeded"
sleep 10
echo "10 s later: listed as $(docker ps -a --format "{{.State}}"), inspected as $(docker inspect -f "{{.State.Status}}" web)"')
echo "$output"
grep -qx 'the stop has succeeded' <<<"$output"
grep -qx '10 s later: listed as running, inspected as exited' <<<"$output"
