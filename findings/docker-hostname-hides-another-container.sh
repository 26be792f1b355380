#!/usr/bin/env bash
# The host name of a container is also a DNS name for all other containers on its networks.
#
# Expected: `--hostname db` sets the name that the container calls itself. Other containers find containers by their names and
# network aliases.
# What happens: the engine registers the host name like an alias. If another container has the alias `db`, clients get both
# addresses, and some of their connections go to the wrong container.
set -euo pipefail
. "$(dirname "$0")/lib/docker.sh"
output=$(docker_run '
docker network create --subnet 10.9.0.0/24 shared >/dev/null
docker run -d --network shared --ip 10.9.0.10 --network-alias db busybox sleep 60 >/dev/null
docker run -d --network shared --ip 10.9.0.20 --hostname db busybox sleep 60 >/dev/null
docker run --rm --network shared busybox busybox nslookup -type=a db. | sed -n "s/^Address: \(10\..*\)/db resolves to \1/p" | sort')
echo "$output"
grep -qx 'db resolves to 10.9.0.10' <<<"$output"
grep -qx 'db resolves to 10.9.0.20' <<<"$output"
