#!/usr/bin/env bash
# An incremental `btrfs send` can leave out a new hole, and the received snapshot then differs from the sent one.
#
# Expected: if send and receive both succeed, the two snapshots have the same content.
# What happens: a file with hundreds of extents is described by several metadata blocks. A hole that ends just where the next,
# unchanged block begins is not in the stream, so the copy keeps the old data there. A file system made with `-O ^no-holes` is
# not affected.
# Seen with Linux 7.3 and btrfs-progs 6.2: "no-holes: differs", "^no-holes: same". The kernel is that of the machine. Linux has
# a later fix, "btrfs: send: fix missing hole punching during incremental send".
set -euo pipefail
top=$(mktemp -d)
trap 'rm -rf --one-file-system "$top"' EXIT
cd "$top"
apt-get -qq download btrfs-progs=6.2-1+deb12u2 2>/dev/null
dpkg -x btrfs-progs*.deb packages
export PATH="$top/packages/bin:$top/packages/sbin:$PATH"
output=$(unshare --mount --propagation private bash -euo pipefail <<'INSIDE'
mkdir top
for feature in no-holes ^no-holes; do
  truncate -s 300M disk
  mkfs.btrfs -q -O "$feature" disk >/dev/null
  mount -o loop disk top
  mkdir top/copy
  btrfs subvolume create top/live >/dev/null
  dd if=/dev/urandom of=top/live/file bs=8k count=900 oflag=direct status=none
  btrfs subvolume snapshot -r top/live top/first >/dev/null
  btrfs -q send top/first | btrfs -q receive top/copy
  sync -f top
  edge=$(btrfs inspect-internal dump-tree -t 256 disk | sed -n 's/^\tkey (257 EXTENT_DATA \([0-9]*\)).*/\1/p' | sed -n 2p)
  fallocate --punch-hole --offset $((edge - 4096)) --length 4096 top/live/file
  btrfs subvolume snapshot -r top/live top/second >/dev/null
  btrfs -q send -p top/first top/second | btrfs -q receive top/copy
  echo "$feature: $(cmp -s top/second/file top/copy/second/file && echo same || echo differs)"
  umount top
  rm disk
done
INSIDE
)
uname -sr
echo "$output"
[ "$output" = $'no-holes: differs\n^no-holes: same' ]
