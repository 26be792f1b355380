#!/usr/bin/env bash
# GRUB cannot read a file over HTTP if the server writes `content-length` in lower case.
#
# Expected: names of headers are case-insensitive (RFC 9110, section 5.1), so a boot server may write them in lower case,
# as fastify and many proxies do.
# What happens: with `content-length`, GRUB cannot read the file and reports a timeout. It reads the same response
# with `Content-Length`.
#
# The script needs root, Node, and Debian's qemu-system-x86 with its boot ROMs (ipxe-qemu).
set -euo pipefail
version=2.06-13+deb12u2
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
apt-cache show "grub-pc-bin=$version" >/dev/null 2>&1 || apt-get -qq update
apt-get -qq download "grub-pc-bin=$version" "grub-common=$version" 2>/dev/null
for deb in ./*.deb; do dpkg -x "$deb" packages; done

headers=(Content-Length content-length)
{
  printf 'serial\nterminal_output serial\n'
  for header in "${headers[@]}"; do printf 'echo -n "%s=<"\ncat (http,10.0.2.2)/%s\necho ">"\n' "$header" "$header"; done
  echo halt
} >grub.cfg
packages/usr/bin/grub-mkimage --directory packages/usr/lib/grub/i386-pc --format i386-pc-pxe --prefix '(pxe)' \
  --config grub.cfg --output grub.0 pxe http serial terminal echo cat halt

cat >server.js <<'SERVER'
require('node:http').createServer(({ url }, response) => {
  response.writeHead(200, { [url.slice(1)]: 5, Connection: 'close' }).end('hello')
}).listen(80, '127.0.0.1')
SERVER

output=$(unshare --net --pid --fork --kill-child bash -c '
  ip link set lo up
  node server.js &
  until (exec 3<>/dev/tcp/127.0.0.1/80) 2>/dev/null; do sleep 0.1; done
  timeout 120 qemu-system-x86_64 -accel tcg -nodefaults -display none -serial stdio -boot n \
    -nic user,model=virtio-net-pci,tftp=.,bootfile=grub.0 </dev/null' | tr -d '\r\n' | grep -ao '[Cc]ontent-[Ll]ength=<[^>]*>')
packages/usr/bin/grub-mkimage --version
echo "$output"
grep -q 'Content-Length=<hello>' <<<"$output"
grep -q 'content-length=<error: timeout reading' <<<"$output"
