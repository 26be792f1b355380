#!/usr/bin/env bash
# After a power cut, `mount -o ro,noload` writes to an ext4 file system and leaves it damaged.
#
# Expected: nothing is written. mount(8) recommends these two options to prevent the writes of a read-only mount.
# What happens: the kernel skips the journal, but still releases the files that were deleted while they were open. The
# journal is later replayed over these writes. `e2fsck -p` then calls the file system clean, and only `e2fsck -f` finds the
# damage. A read-only block device prevents the writes. Seen with Linux 6.1 and 6.18.
#
# The script needs root and loop devices. It uses the running kernel.
set -euo pipefail
version=1.47.0-2+b2
[ "${1-}" = inside ] || exec unshare --mount --propagation private bash "$0" inside
top=$(mktemp -d) && trap 'umount -ql "$top/mnt" || :; [ -z "${device-}" ] || losetup -d "$device"; rm -rf "$top"' EXIT
cd "$top"
apt-cache show "e2fsprogs=$version" >/dev/null 2>&1 || apt-get -qq update
apt-get -qq download "e2fsprogs=$version" 2>/dev/null
dpkg -x ./*.deb packages
PATH=$top/packages/sbin:$PATH
echo "Linux $(uname -r), e2fsprogs $version"

mkdir mnt
truncate -s 64M running
mkfs.ext4 -q -O ^orphan_file running
mount -o loop running mnt
exec 3>mnt/deleted
head -c 1M /dev/zero >&3
rm mnt/deleted
# This empties the journal. The next file is then only in the journal.
fsfreeze --freeze mnt && fsfreeze --unfreeze mnt
echo text >mnt/later && sync mnt/later
cp running after-power-cut
exec 3>&-
umount mnt

# check EXPECTED [OPTION OF LOSETUP]
check() {
  cp after-power-cut disk
  device=$(losetup --find --show "${@:2}" disk)
  mount -o ro,noload "$device" mnt && umount mnt
  losetup -d "$device" && device=
  cmp -s after-power-cut disk && result=unchanged || result=changed
  e2fsck -p disk | grep clean
  e2fsck -fn disk >/dev/null 2>&1 && result+=', undamaged' || result+=', damaged'
  echo "losetup ${2:-without options}: $result"
  [ "$result" = "$1" ]
}
check 'unchanged, undamaged' --read-only
check 'changed, damaged'
