#!/usr/bin/env bash
# Docker Compose drops an option of a volume that it does not know, so `data:/data:readonly` is writable.
#
# Expected: Compose refuses the option, as it refuses an unknown key. `readonly` is an easy mistake, because `--mount` has it.
# What happens: Compose accepts the file without a warning, and the mount has no `read_only`. Only `ro` sets it.
set -euo pipefail
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
micromamba create --quiet --yes --prefix "$top/tools" --channel conda-forge docker-compose=5.5.1 >/dev/null
# The program of conda-forge reports its version as "dev".
basename tools/conda-meta/docker-compose-*.json .json
accessWith() {
  printf 'services: {app: {image: busybox, volumes: ["data:/data:%s"]}}\nvolumes: {data: {}}\n' "$1" >compose.yaml
  tools/bin/docker-compose --project-name finding config >config.yaml 2>warnings || { echo refused && return; }
  grep -q 'read_only: true' config.yaml && access=read-only || access=writable
  echo "$access, $(wc -l <warnings) warnings"
}
known=$(accessWith ro) && unknown=$(accessWith readonly)
echo "data:/data:ro        $known"
echo "data:/data:readonly  $unknown"
[[ $known == 'read-only, 0 warnings' && $unknown == 'writable, 0 warnings' ]]
