#!/usr/bin/env bash
# An override file that lists a dependency by name makes Docker Compose stop waiting for its health check.
#
# Expected: `depends_on: [db, cache]` in a second file adds `cache`. It gives no condition for `db`, so the first file's
# `service_healthy` stays.
# What happens: each name in the list stands for `condition: service_started`, which replaces the first file's condition
# without a warning. Leaving `db` out of the second file avoids it.
set -euo pipefail
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
micromamba create --quiet --yes --prefix "$top/tools" --channel conda-forge docker-compose=5.5.1 >/dev/null
cat >compose.yaml <<'FILE'
services:
  app: {image: busybox, depends_on: {db: {condition: service_healthy}}}
  db: {image: busybox, healthcheck: {test: [CMD, "true"]}}
  cache: {image: busybox}
FILE
condition_of_db() {
  tools/bin/docker-compose --project-name finding config --format json 2>>warnings |
    tr -d ' \n' | grep -o '"db":{"condition":"[a-z_]*"' | cut -d '"' -f 6
}
# The program of conda-forge reports its version as "dev".
basename tools/conda-meta/docker-compose-*.json .json
alone=$(condition_of_db)
echo 'services: {app: {depends_on: [db, cache]}}' >compose.override.yaml
merged=$(condition_of_db)
echo "one file:          $alone"
echo "with the override: $merged"
echo "warnings:          $(wc -l <warnings)"
[[ $alone == service_healthy && $merged == service_started && ! -s warnings ]]
