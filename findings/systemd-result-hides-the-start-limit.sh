#!/usr/bin/env bash
# A service that crashes until its start limit does not get the result "start-limit-hit".
#
# Expected: systemd.exec(5) lists "start-limit-hit" as the result when "a start limit was defined for the unit and it was
# hit". So a program can tell from Result= that systemd has given up restarting a service.
# What happens: the result keeps the first failure, "exit-code", as for a service that has failed once. Only a service
# whose runs all succeed gets "start-limit-hit".
set -euo pipefail
. "$(dirname "$0")/lib/systemd.sh"
units=$(mktemp -d) && trap 'rm -rf "$units"' EXIT
for program in true false; do
  printf '[Unit]\nDefaultDependencies=no\nStartLimitIntervalSec=1h\n[Service]\nRestart=always\nExecStart=/bin/%s\n' "$program" \
    >"$units/$program.service"
done
cat >"$units/script" <<'INSIDE'
systemctl --version | head -n 1
for name in true false; do
  systemctl start "$name.service"
  until [ "$(systemctl show -P SubState "$name.service")" = failed ]; do sleep 0.2; done
  echo "/bin/$name: $(systemctl show -P Result "$name.service") after $(systemctl show -P NRestarts "$name.service") restarts"
done
INSIDE
output=$(systemd_run "$units" "$units/script")
echo "$output"
grep -qx '/bin/true: start-limit-hit after 5 restarts' <<<"$output"
grep -qx '/bin/false: exit-code after 5 restarts' <<<"$output"
