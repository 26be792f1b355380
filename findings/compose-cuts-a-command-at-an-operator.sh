#!/usr/bin/env bash
# Docker Compose drops the rest of a `command:` at the first `&&`, `;`, `|` or `>`, and prints no warning.
#
# Expected: no shell reads the command, so the program gets `&&` and the words after it as arguments. Or Compose refuses the file.
# What happens: the parser stops at the operator, and Compose uses the words before it. `migrate && serve` runs only `migrate`.
# `sh -c '…'` avoids it.
set -euo pipefail
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
micromamba create --quiet --yes --prefix "$top/tools" --channel conda-forge docker-compose=5.5.1 >/dev/null
cat >compose.yaml <<'FILE'
services:
  app:
    image: busybox
    command: echo migrate && echo serve
FILE
# The program of conda-forge reports its version as "dev".
basename tools/conda-meta/docker-compose-*.json .json
tools/bin/docker-compose --project-name finding config --format json >config.json 2>warnings
command=$(tr -d ' \n' <config.json | grep -o '"command":\[[^]]*\]')
echo 'written:  command: echo migrate && echo serve'
echo "read:     $command"
echo "warnings: $(wc -l <warnings)"
[[ $command == '"command":["echo","migrate"]' && ! -s warnings ]]
