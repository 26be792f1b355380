/** The contents of the system image, as data only. `build.ts` builds the image. */
import type { Architecture } from '../../base/machines/architecture.ts'

/**
 * Increase this when a change in the build code alters the result of the same recipe, so that cached results are not
 * reused.
 */
export const recipeVersion = 7

export const imageName = 'jangada'

/** Debian 13, whichever release the building machine has. */
export const debianCodename = 'trixie'

/** Packages in addition to Debian's essential packages. Recommended packages are not installed. */
export const rootPackages = [
  'systemd-sysv',
  'udev',
  'dbus',
  'iproute2',
  'iptables',
  'nftables',
  'conntrack',
  // `wg` configures the encryption of the overlay network.
  'wireguard-tools',
  // `ethtool` enables Wake-on-LAN before the machine is switched off.
  'ethtool',
  // The node asks its machine's BMC for its address.
  'ipmitool',
  'ca-certificates',
  'kmod',
  'docker.io',
  // Host units call the `docker` command.
  'docker-cli',
  // The `jangada` binary contains Node, which needs these libraries.
  'libatomic1',
  'libstdc++6',
  // The initramfs uses `zstd` to unpack the `jangada` binary.
  'zstd',
  // A machine uses these tools to partition and format its own disk.
  'gdisk',
  'e2fsprogs',
  // The pool of volumes with copies. A voter makes backups, also over SFTP.
  'btrfs-progs',
  'restic',
  'openssh-client',
  // A machine's boot settings (`jangada boot profiles`) can include a cloud-config. The remaining packages apply it.
  'cloud-init',
  'openssh-server',
  'tzdata',
  'systemd-timesyncd',
]

/**
 * The kernel for physical machines. Debian's cloud kernel lacks the drivers for their hardware. The package is unpacked
 * but not installed, because its scripts would build another initramfs.
 */
export const defaultKernel = (architecture: Architecture): string => `linux-image-${architecture}`
export const busyboxPackage = 'busybox-static'

/**
 * The microcode, and the firmware of wired network cards. The image gets only the files that its drivers request. Arm
 * processors get their fixes with the board's firmware.
 */
export const firmwarePackages = (architecture: Architecture): readonly string[] => [
  ...(architecture === 'amd64' ? ['amd64-microcode', 'intel-microcode'] : []),
  'firmware-bnx2',
  'firmware-bnx2x',
  'firmware-intel-misc',
  'firmware-misc-nonfree',
  'firmware-qlogic',
  'firmware-realtek',
]

/** The file that the kernel reads, and the folder with its parts. */
export const microcodeFiles = { 'AuthenticAMD.bin': 'amd-ucode', 'GenuineIntel.bin': 'intel-ucode' }

/**
 * The boot loaders for a machine's own disk: shim and GRUB for UEFI, signed by Microsoft and Debian, and GRUB for
 * BIOS. The packages are unpacked but not installed.
 */
export const loaderPackages = (architecture: Architecture): readonly string[] => [
  'shim-signed',
  `shim-helpers-${architecture}-signed`,
  `grub-efi-${architecture}-signed`,
  ...(architecture === 'amd64' ? ['grub-pc-bin'] : []),
]

/** How the paths in these packages name an architecture: as UEFI does, and as GRUB does. */
export const loaderArchitectures = {
  amd64: { uefi: 'x64', grub: 'x86_64' },
  arm64: { uefi: 'aa64', grub: 'arm64' },
} as const

/**
 * Kernel arguments that the image needs on every machine. UEFI machines find the initramfs by the name that the boot
 * script assigns to it. `security=none` switches off AppArmor, because Docker refuses to start containers when the
 * image lacks its parser, and SELinux, which has no policy. Lockdown and Yama stay on. After a panic the machine restarts.
 */
export const bootArguments =
  'initrd=initrd.img security=none panic=10 quiet systemd.show_status=error'

/** Files that nothing reads on a machine that runs from memory. */
export const removedFromRoot = [
  'usr/share/doc',
  'usr/share/man',
  'usr/share/locale',
  'usr/share/info',
  'usr/share/lintian',
  'usr/share/bash-completion',
  'usr/share/zsh',
  'usr/share/fish',
  'usr/share/i18n',
  'usr/share/perl5/Debian',
  'usr/lib/x86_64-linux-gnu/gconv',
  'usr/lib/aarch64-linux-gnu/gconv',
  'usr/bin/perl',
  'usr/bin/perl5.40.1',
  'usr/lib/x86_64-linux-gnu/perl-base',
  'usr/lib/aarch64-linux-gnu/perl-base',
  // udev's hardware database, with human-readable device names. Drivers are found without it.
  'usr/lib/udev/hwdb.d',
  'usr/lib/udev/hwdb.bin',
  // containerd's client, and the container runtime shims that Docker does not use.
  'usr/bin/ctr',
  'usr/bin/containerd-shim',
  'usr/bin/containerd-shim-runc-v1',
  // Tools that come with the packages, for work that such a machine never does.
  'usr/bin/btrfs-convert',
  'usr/bin/btrfs-find-root',
  'usr/bin/btrfs-image',
  'usr/bin/btrfs-map-logical',
  'usr/bin/btrfs-select-super',
  'usr/bin/localedef',
  'usr/bin/pzstd',
  'usr/lib/openssh/ssh-keysign',
  'usr/lib/openssh/ssh-pkcs11-helper',
  'usr/lib/openssh/ssh-sk-helper',
  // cloud-init needs these only to sign requests to a cloud's metadata service.
  'usr/lib/python3/dist-packages/bcrypt',
  'usr/lib/python3/dist-packages/cryptography',
  'usr/lib/python3/dist-packages/jwt',
  'usr/lib/python3/dist-packages/oauthlib',
  // Python's help and tests.
  'usr/lib/python3.13/pydoc_data',
  'usr/lib/python3.13/test',
  // Berkeley DB, for `arpd`, `pam_userdb` and Python's `dbm`.
  'usr/lib/x86_64-linux-gnu/libdb-5.3.so',
  'usr/lib/aarch64-linux-gnu/libdb-5.3.so',
  // Package sources, caches and logs of the build.
  'etc/apt',
  'var/cache/apt',
  'var/cache/debconf',
  'var/lib/apt',
  'var/log/apt',
  // The host name and name servers of the machine that built the image.
  'etc/hostname',
  'etc/resolv.conf',
  // Each machine needs keys of its own.
  'etc/ssh/ssh_host_ecdsa_key',
  'etc/ssh/ssh_host_ecdsa_key.pub',
  'etc/ssh/ssh_host_ed25519_key',
  'etc/ssh/ssh_host_ed25519_key.pub',
  'etc/ssh/ssh_host_rsa_key',
  'etc/ssh/ssh_host_rsa_key.pub',
  // The SSH server starts only with a cloud-config that lets somebody log in.
  'etc/systemd/system/multi-user.target.wants/ssh.service',
  // Files that come with cloud-init, but are needed only on other systems.
  'etc/cloud/cloud.cfg.d',
  // A link to an empty list of modules, for which systemd would run a service.
  'etc/modules-load.d/modules.conf',
  // Login prompts and Debian's timers.
  'etc/systemd/system/getty.target.wants',
  'etc/systemd/system/timers.target.wants',
]

/** Kernel modules that a container host does not need. */
export const removedModules = [
  'sound',
  'drivers/accessibility',
  'drivers/atm',
  'drivers/block/floppy.ko.xz',
  'drivers/bluetooth',
  'drivers/comedi',
  'drivers/firewire',
  'drivers/gpu',
  'drivers/iio',
  'drivers/input/joystick',
  'drivers/input/misc/pcspkr.ko.xz',
  'drivers/input/mouse',
  'drivers/input/tablet',
  'drivers/input/touchscreen',
  'drivers/isdn',
  'drivers/leds',
  'drivers/media',
  'drivers/memstick',
  'drivers/mtd',
  'drivers/net/can',
  'drivers/net/hamradio',
  'drivers/net/ieee802154',
  'drivers/net/wireless',
  'drivers/net/wwan',
  'drivers/nfc',
  'drivers/parport',
  'drivers/pcmcia',
  'drivers/platform/surface',
  'drivers/soundwire',
  'drivers/ssb',
  'drivers/staging',
  'drivers/usb/atm',
  'drivers/usb/gadget',
  'drivers/usb/misc',
  'drivers/video',
  'drivers/w1',
  'fs/afs',
  'fs/f2fs',
  'fs/gfs2',
  'fs/jffs2',
  'fs/nilfs2',
  'fs/ocfs2',
  'fs/reiserfs',
  'fs/ubifs',
  'net/appletalk',
  'net/atm',
  'net/ax25',
  'net/batman-adv',
  'net/bluetooth',
  'net/can',
  'net/ieee802154',
  'net/mac80211',
  'net/mac802154',
  'net/nfc',
  'net/rxrpc',
  'net/wireless',
]

/**
 * The modules that the initramfs needs in order to mount the squashfs image that contains the other drivers.
 * These modules must have no dependencies.
 */
export const initramfsFirstModules = ['loop', 'squashfs', 'overlay']

/**
 * The drivers in the initramfs: folders and modules below `kernel/`, with everything that they need. They cover every
 * driver that a machine may need to boot from a wired network and to use its own disks.
 */
export const initramfsDrivers = [
  // Network cards, their PHYs (which have separate drivers), bonds and VLANs
  'drivers/net/ethernet',
  'drivers/net/mdio',
  'drivers/net/pcs',
  'drivers/net/phy',
  'drivers/net/usb',
  'drivers/net/bonding',
  'net/8021q',
  // Buses
  'drivers/pci/controller',
  'drivers/usb/host',
  // Disks
  'drivers/ata',
  'drivers/message/fusion',
  'drivers/mmc',
  'drivers/nvme/host',
  'drivers/scsi',
  // Virtual machines
  'drivers/block/virtio_blk',
  'drivers/block/xen-blkfront',
  'drivers/hv',
  'drivers/net/hyperv',
  'drivers/net/virtio_net',
  'drivers/net/vmxnet3',
  'drivers/net/xen-netfront',
  'drivers/virtio',
]

/** More of `initramfsDrivers` for arm64. A network card that is part of a system on a chip waits for these drivers. */
export const systemOnChipDrivers = [
  'clk',
  'gpio',
  'i2c/busses',
  'mailbox',
  'mfd',
  'nvmem',
  'phy',
  'pinctrl',
  'pmdomain',
  'regulator',
  'reset',
  'soc',
  'usb/dwc2',
  'usb/dwc3',
].map((folder) => `drivers/${folder}`)

/**
 * Drivers for storage network adapters, which are excluded from `initramfsDrivers` and are only in the root image.
 * They are for remote disks, and would make up a quarter of the drivers in the initramfs.
 */
export const rootImageOnlyDrivers = [
  'drivers/nvme/host/nvme-fc',
  'drivers/nvme/host/nvme-rdma',
  'drivers/nvme/host/nvme-tcp',
  'drivers/scsi/be2iscsi',
  'drivers/scsi/bfa',
  'drivers/scsi/bnx2fc',
  'drivers/scsi/bnx2i',
  'drivers/scsi/csiostor',
  'drivers/scsi/cxgbi',
  'drivers/scsi/fcoe',
  'drivers/scsi/fnic',
  'drivers/scsi/libfc',
  'drivers/scsi/lpfc',
  'drivers/scsi/pcmcia',
  'drivers/scsi/qedf',
  'drivers/scsi/qedi',
  'drivers/scsi/qla2xxx',
  'drivers/scsi/qla4xxx',
  'drivers/scsi/scsi_debug',
  'drivers/scsi/snic',
]

/** Programs in the initramfs: links to busybox. */
export const initramfsPrograms = [
  'arping',
  'basename',
  'cat',
  'chmod',
  'cp',
  'cut',
  'date',
  'find',
  'grep',
  'head',
  'insmod',
  'ip',
  'ipcalc',
  'ls',
  'mkdir',
  'mkfifo',
  'mount',
  'mv',
  'reboot',
  'rm',
  'sed',
  'sh',
  'sleep',
  'sort',
  'stat',
  'switch_root',
  'tail',
  'tee',
  'timeout',
  'tr',
  'true',
  'udhcpc',
  'uname',
  'wget',
  'xargs',
]

/**
 * Programs that are copied into the initramfs from the root file system, with the libraries that they need:
 * - `kmod` loads modules with their soft dependencies, which busybox ignores.
 * - `sha256sum` and `b2sum` check every byte that the machine will run, several times as fast as busybox would.
 * - `zstd` unpacks the `jangada` binary.
 */
export const initramfsProgramsFromRoot = [
  'usr/bin/b2sum',
  'usr/bin/kmod',
  'usr/bin/sha256sum',
  'usr/bin/zstd',
]

/**
 * Units and generators for disks, logins and consoles. A machine that runs from memory without local users does not
 * need them, and they would add seconds to each boot.
 */
export const maskedUnits = [
  'dev-hugepages.mount',
  'e2scrub_reap.service',
  'getty.target',
  'modprobe@drm.service',
  'ldconfig.service',
  'proc-sys-fs-binfmt_misc.automount',
  'remote-fs.target',
  'sys-fs-fuse-connections.mount',
  'sys-kernel-config.mount',
  'sys-kernel-debug.mount',
  'sys-kernel-tracing.mount',
  'systemd-ask-password-console.path',
  'systemd-ask-password-wall.path',
  'systemd-binfmt.service',
  'systemd-firstboot.service',
  'systemd-hibernate-clear.service',
  'systemd-hwdb-update.service',
  'systemd-journal-catalog-update.service',
  'systemd-journal-flush.service',
  'systemd-machine-id-commit.service',
  'systemd-network-generator.service',
  'systemd-networkd-wait-online.service',
  'systemd-pcrmachine.service',
  'systemd-pcrphase-initrd.service',
  'systemd-pcrphase-sysinit.service',
  'systemd-pcrphase.service',
  'systemd-pstore.service',
  'systemd-random-seed.service',
  'systemd-remount-fs.service',
  'systemd-rfkill.service',
  'systemd-rfkill.socket',
  'systemd-sysusers.service',
  'systemd-tpm2-setup-early.service',
  'systemd-tpm2-setup.service',
  'systemd-update-done.service',
  'systemd-user-sessions.service',
  'systemd-tmpfiles-clean.timer',
  'tmp.mount',
]

export const maskedGenerators = [
  // The Jangada node starts cloud-init, so systemd must not.
  'cloud-init-generator',
  'systemd-getty-generator',
  'systemd-gpt-auto-generator',
  'systemd-hibernate-resume-generator',
  'systemd-rc-local-generator',
  'systemd-run-generator',
  // It would let root log in by SSH over local sockets, without a cloud-config.
  'systemd-ssh-generator',
  'systemd-system-update-generator',
  'systemd-sysv-generator',
  'systemd-tpm2-generator',
]

/**
 * udev rules that are masked to speed up the boot: Docker, and the node of a machine with disks, wait until udev has
 * handled every device. Each of these rules is for desktops, or needs the removed hardware database or a driver in `removedModules`.
 */
export const maskedDeviceRules = [
  '60-autosuspend',
  '60-drm',
  '60-evdev',
  '60-persistent-alsa',
  '60-persistent-v4l',
  '60-sensor',
  '70-camera',
  '70-joystick',
  '70-mouse',
  '70-touchpad',
  '70-uaccess',
  '75-probe_mtd',
  '78-sound-card',
]

/** Units that start at boot, in addition to those that the packages enable. */
export const enabledUnits = [
  { unit: 'jangada.service', wantedBy: 'multi-user.target', in: '/etc/systemd/system' },
  { unit: 'jangada-console.service', wantedBy: 'multi-user.target', in: '/etc/systemd/system' },
  { unit: 'jangada-disk.service', wantedBy: 'multi-user.target', in: '/etc/systemd/system' },
  { unit: 'jangada-disk.path', wantedBy: 'multi-user.target', in: '/etc/systemd/system' },
  {
    unit: 'jangada-lease.service',
    wantedBy: 'multi-user.target',
    in: '/etc/systemd/system',
  },
  { unit: 'systemd-networkd.service', wantedBy: 'multi-user.target', in: '/lib/systemd/system' },
  { unit: 'docker.service', wantedBy: 'multi-user.target', in: '/lib/systemd/system' },
  { unit: 'docker.socket', wantedBy: 'sockets.target', in: '/lib/systemd/system' },
  { unit: 'containerd.service', wantedBy: 'multi-user.target', in: '/lib/systemd/system' },
] as const
