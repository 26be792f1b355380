/**
 * What the project needs from the operating system. Each row has a program or file, the Debian package that
 * contains it, and the purpose. Only the packages of missing files are installed, so a package that already provides a
 * program, such as docker-ce, is not replaced.
 */

/** Files that `npm start` needs in addition to `forBuild`. */
const forDemo = [
  ['dockerd', 'docker.io', 'the container engine of each host'],
  ['docker', 'docker-cli', "the engine's command line; a separate package since Debian 13"],
  ['qemu-system-x86_64', 'qemu-system-x86', 'blank machines: virtual machines without a disk'],
  ['/usr/share/OVMF/OVMF_CODE_4M.fd', 'ovmf', 'virtual machines with UEFI and Secure Boot'],
  ['radvd', 'radvd', 'the IPv6 router of the network on which blank machines boot'],
  ['busybox', 'busybox-static', "the initramfs, and the demo's containers"],
  ['docker-registry', 'docker-registry', 'the registry from which a blank machine pulls an image'],
  ['/lib/systemd/systemd', 'systemd', 'process 1 of each host, and the reference for unit files'],
  ['/lib/systemd/system/dbus.service', 'dbus', 'the system bus of each host'],
  ['ip', 'iproute2', 'network namespaces, bridges and virtual cables'],
  ['iptables', 'iptables', 'Docker needs it for published ports'],
  ['nft', 'nftables', 'network faults between hosts'],
  ['conntrack', 'conntrack', 'moves waiting clients of a service port to another container'],
  ['curl', 'curl', 'the client of the tutorial and of the tests'],
]

/** Files that the builds of the binary and of the system image need. */
const forBuild = [
  ['/usr/lib/ipxe/undionly.kpxe', 'ipxe', 'the boot loader for machines with BIOS'],
  ['mmdebstrap', 'mmdebstrap', "the system image's root file system, from Debian packages"],
  ['mount', 'mount', '/proc for the installation of these packages, and file systems of the hosts'],
  ['mksquashfs', 'squashfs-tools', "packs the system image's root file system"],
  ['depmod', 'kmod', "the module indexes of the system image's kernel"],
  ['cpio', 'cpio', 'packs the initramfs'],
  ['zstd', 'zstd', 'compresses the system image'],
  ['xz', 'xz-utils', 'unpacks the kernel modules of Debian 13'],
  ['grub-mkimage', 'grub-common', 'GRUB for the disks of machines with BIOS'],
  ['mformat', 'mtools', 'the EFI system partition of these disks'],
  ['strip', 'binutils', 'makes the binary smaller'],
  ['/etc/ssl/certs/ca-certificates.crt', 'ca-certificates', 'Debian archives over HTTPS'],
]

/** Files that `npm test` needs in addition to `forDemo` and `forBuild`. */
const forTests = [
  ['debootstrap', 'debootstrap', 'a minimal Debian for the tests of the binary'],
  ['tcpdump', 'tcpdump', 'records a boot, to search for secrets on the network'],
  ['dnsmasq', 'dnsmasq-base', 'another DHCP and TFTP server, a DHCP relay, and a resolver'],
  ['ps', 'procps', 'finds processes that were left behind'],
  ['sgdisk', 'gdisk', 'partitions on the disks of blank machines'],
  ['mkfs.ext4', 'e2fsprogs', 'file systems with a size, for full disks'],
  ['sfdisk', 'fdisk', 'the partitions of a disk from which a virtual machine starts'],
  ['btrfs', 'btrfs-progs', 'the pool of volumes with copies'],
  ['setfattr', 'attr', 'extended attributes of files in volumes'],
  ['xfs_io', 'xfsprogs', 'shuts a file system down, as a power cut would'],
  ['stress-ng', 'stress-ng', 'uses all processors, for the bench `stability`'],
  ['openssl', 'openssl', 'the other side of the TLS tests'],
  ['/usr/bin/python3', 'python3', 'runs two clients of Redfish'],
  ['jq', 'jq', 'commands that the documentation shows'],
  ['faketime', 'faketime', 'another date, for a second build of the binary'],
  ['zsh', 'zsh', 'completes commands in the tests of the binary'],
  ['fish', 'fish', 'completes commands in the tests of the binary'],
  ['script', 'bsdutils', 'a terminal for these shells'],
  ['ssh-keygen', 'openssh-client', 'signs a release; backups over SFTP'],
  ['restic', 'restic', 'backups'],
  ['/usr/lib/chromium/chromium-headless-shell', 'chromium-headless-shell', 'a real browser'],
]

/**
 * Returns the files of `forBuild`, plus `forDemo` if `demo` is set, plus `forTests` if `tests` is set. Each file comes
 * with the name of its package in Debian `release`.
 */
export function neededFiles({ tests, demo = true, release }) {
  const rows = [...(demo ? forDemo : []), ...forBuild, ...(tests ? forTests : [])]
  return rows.map(([file, name]) => ({
    file,
    package: name === 'docker-cli' && release === 12 ? 'docker.io' : name,
  }))
}

/** What the builds for another architecture need. `gnu` is its name in GNU's and QEMU's tools. */
export const emulationFiles = (architecture, gnu) =>
  [
    [`qemu-${gnu}-static`, 'qemu-user-static', "runs Node, and the scripts of Debian's packages"],
    ['update-binfmts', 'binfmt-support', 'makes the kernel start this emulator'],
    ['arch-test', 'arch-test', 'checks that it does'],
    [`/usr/${gnu}-linux-gnu/lib/libstdc++.so.6`, `libstdc++6-${architecture}-cross`, 'for Node'],
    [`/usr/${gnu}-linux-gnu/lib/libatomic.so.1`, `libatomic1-${architecture}-cross`, 'for Node'],
    [`${gnu}-linux-gnu-strip`, `binutils-${gnu.replace('_', '-')}-linux-gnu`, 'strips the binary'],
  ].map(([file, name]) => ({ file, package: name }))
