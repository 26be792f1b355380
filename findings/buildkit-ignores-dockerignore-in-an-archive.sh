#!/usr/bin/env bash
# BuildKit does not apply `.dockerignore` to a context that it gets as an archive.
#
# Expected: the archive must contain the Dockerfile. If `.dockerignore` names the Dockerfile, `COPY .` leaves it out, as
# it does with the classic builder.
# What happens: with BuildKit, the Dockerfile is in the image. Only a client that opens a gRPC session can send it apart
# from the context.
set -euo pipefail
source "$(dirname "$0")/lib/docker.sh"

output=$(docker_run '
  mkdir "$top/context" && cd "$top/context"
  printf "FROM scratch\nCOPY . /app/\n" >Dockerfile
  printf "Dockerfile\n.dockerignore\n" >.dockerignore
  touch index.html
  for buildkit in 0 1; do
    tar -c . | DOCKER_BUILDKIT=$buildkit docker build --quiet --tag "built-$buildkit" - >/dev/null
    container=$(docker create "built-$buildkit" none)
    echo "DOCKER_BUILDKIT=$buildkit:" $(docker export "$container" | tar -t | grep "^app/.")
  done
')
echo "$output"
grep -qx 'DOCKER_BUILDKIT=0: app/index.html' <<<"$output"
grep -q 'DOCKER_BUILDKIT=1: .*app/Dockerfile' <<<"$output"
