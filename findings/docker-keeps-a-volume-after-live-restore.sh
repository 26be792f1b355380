#!/usr/bin/env bash
# Docker Engine 20.10.24 refuses to remove an unused volume, if the volume has options and its container has outlived a restart
# of the engine.
#
# Expected: a volume can be removed when its last container is gone.
# What happens: `docker volume rm` answers "volume has active mounts", although nothing is mounted. Another restart of the engine ends
# that. A volume without options is not affected.
set -euo pipefail
source "$(dirname "$0")/lib/docker.sh"

output=$(docker_run '
  mkdir "$top/files"
  docker volume create plain >/dev/null
  docker volume create --opt type=none --opt o=bind --opt device="$top/files" bound >/dev/null
  docker run --detach --name user --network none -v plain:/plain -v bound:/bound busybox sleep 1000 >/dev/null
  stop_engine && start_engine
  docker rm --force user >/dev/null
  if mountpoint -q "$top/data/volumes/bound/_data"; then echo still mounted; fi
  remove() { if message=$(docker volume rm "$1" 2>&1); then echo removed; else echo "$message"; fi; }
  echo "plain: $(remove plain)"
  echo "bound: $(remove bound)"
  stop_engine && start_engine
  echo "bound, after another restart: $(remove bound)"
')
echo "$output"
if grep -q "still mounted" <<<"$output"; then exit 1; fi
grep -qx 'plain: removed' <<<"$output"
grep -q '^bound: .*volume has active mounts' <<<"$output"
grep -qx 'bound, after another restart: removed' <<<"$output"
