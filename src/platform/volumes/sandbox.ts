/**
 * Confines a script that unpacks data from another machine. The script keeps root's capabilities, to restore any owner,
 * attribute and device file. So its root directory has nothing of the machine: no `/run`, `/proc` or `/sys`, and no mount
 * on which a device file opens.
 */

export interface Sandbox {
  /** The script sees only this directory and the system's programs, and can write only to the former. */
  readonly writesOnly: string
  /** It also sees those directories of the pool that match `pattern`, a glob below the pool. */
  readonly reads?: { readonly pool: string; readonly pattern: string }
}

/** `/sys` serves as the mount point of the new root. A mount of the pool itself lets btrfs find parent snapshots. */
const confinement = `writable=$1 pool=$2 pattern=$3; shift 3
cover() { mount -n -t tmpfs -o nodev,size=1m none "$1"; }
show() { mount -n -o "bind,X-mount.mkdir,nodev,$2" "$1" "/sys$1"; }
cover /sys; mkdir /sys/old /sys/dev
: >/sys/dev/null; mount -n -o bind,ro /dev/null /sys/dev/null
for dir in /usr /bin /sbin /lib /lib64; do [ ! -d $dir ] || show $dir ro; done
if [ -n "$pool" ]; then
  cd "$pool"; mkdir -pm 700 trees snapshots aside tmp; show "$pool" ro
  for dir in trees snapshots aside tmp; do cover "/sys$pool/$dir"; done
  for dir in $pattern; do [ ! -d "$dir" ] || show "$pool/$dir" ro; done
fi
show "$writable" rw
cd /sys; pivot_root . old; cover /old; exec "$@"`

/** The command line that runs `command` in the sandbox. */
export function confined({ writesOnly, reads }: Sandbox, command: readonly string[]): string[] {
  const shell = ['unshare', '--mount', '--propagation=slave', '/bin/sh', '-ec', confinement, 'sh']
  return [...shell, writesOnly, reads?.pool ?? '', reads?.pattern ?? '', ...command]
}

/** For the sandbox's service. The kernel then opens no disk on any mount. `m` allows `mknod`. */
export const sandboxSettings = [
  'DevicePolicy=closed',
  'DeviceAllow=block-* m',
  'DeviceAllow=char-* m',
]
