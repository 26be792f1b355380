#!/usr/bin/env bash
# `docker pause` marks a healthy container as unhealthy, and the mark outlasts `docker unpause`.
#
# Expected: a container is unhealthy when its check has failed `--health-retries` times in a row.
# What happens: it is unhealthy from the pause until the next check, with a failing streak of 0. A tool that replaces
# unhealthy containers kills it.
set -euo pipefail
. "$(dirname "$0")/lib/docker.sh"
output=$(docker_run '
docker run -d --name web --health-cmd true --health-interval 5s busybox sleep 100 >/dev/null
show() { docker inspect -f "$1: {{.State.Status}}, {{.State.Health.Status}}, {{.State.Health.FailingStreak}} failed checks" web; }
until show before | grep -w healthy; do sleep 0.2; done
docker pause web >/dev/null && docker unpause web >/dev/null
show "after pause and unpause"')
echo "$output"
grep -qx 'after pause and unpause: running, unhealthy, 0 failed checks' <<<"$output"
