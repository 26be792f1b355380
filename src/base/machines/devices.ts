/** Selects the `/dev` paths that a machine reports. The scheduler compares them with the `--device` flags of units. */

/**
 * Paths that are not hardware, that every machine has, or that change all the time. They would only make the records of
 * machines larger. A later release may add to this pattern, but must not remove from it. Otherwise machines that still
 * run this release would seem to lack the removed devices.
 */
const unreported = new RegExp(
  `^/dev/(?:${[
    // Not hardware.
    'block|char|core|cpu|fd|hugepages|initctl|log|mqueue|pts|shm|stderr|stdin|stdout',
    // On nearly every machine. The kernel creates serial ports whether or not the hardware exists.
    'autofs|btrfs-control|console|cpu_dma_latency|full|hpet|kmsg|loop-control|mcelog|mem|null|nvram',
    'port|psaux|ptmx|u?random|snapshot|userfaultfd|vga_arbiter|zero|(?:loop|nbd|z?ram|ttyS?|vcs[au]?)\\d*',
    // Partitions, mapped volumes and other names of disks. A server can have hundreds.
    'bsg|disk|mapper|(?:dm-|sg|ng\\d+n|(?:sd|vd|xvd)[a-z]+|(?:nvme\\d+n|mmcblk)\\d+p)\\d+',
  ].join('|')})(?:/|$)|/\\.`,
)

/** `path` has no repeated or trailing slashes. */
export const isReportedDevice = (path: string): boolean =>
  path.startsWith('/dev/') && !unreported.test(path)
