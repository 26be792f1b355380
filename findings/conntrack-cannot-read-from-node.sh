#!/usr/bin/env bash
# `conntrack --load-file -` reads its commands from a shell pipe, but not from the standard input that Node gives it.
#
# Expected: `-` means standard input, whichever program has started conntrack.
# What happens: conntrack opens /dev/stdin anew. Node's "pipes" are sockets, which cannot be opened that way, so conntrack
# ends with an error. `cat | conntrack …` in between works.
set -euo pipefail
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
apt-get -qq download conntrack=1:1.4.7-1+b2 libnetfilter-conntrack3=1.0.9-3 libnfnetlink0=1.0.2-2 libmnl0=1.0.4-3 2>/dev/null
for deb in *.deb; do dpkg -x "$deb" .; done
export PATH="$top/usr/sbin:$PATH" LD_LIBRARY_PATH="$top/usr/lib/x86_64-linux-gnu"
cat >start.cjs <<'SCRIPT'
const { spawnSync } = require('node:child_process')
const input = '-D -p udp --reply-src 192.0.2.1\n'
for (const command of ['conntrack --load-file -', 'cat | conntrack --load-file -']) {
  const { status, stderr } = spawnSync('sh', ['-c', command], { input, encoding: 'utf8' })
  console.log(`${command}: exit code ${status} ${stderr.split('\n')[0]}`.trim())
}
SCRIPT
output=$(conntrack --version && echo "Node $(node --version)" && unshare --net node start.cjs)
echo "$output"
grep -q '^conntrack --load-file -: exit code 2 .*/dev/stdin' <<<"$output"
grep -qx 'cat | conntrack --load-file -: exit code 0' <<<"$output"
