/** The firmware of the test cluster's virtual machines: QEMU's own BIOS, or Debian's builds of UEFI and U-Boot. */
import { existsSync } from 'node:fs'
import { copyFile } from 'node:fs/promises'
import path from 'node:path'

/**
 * `uefi` and `secure-boot` boot by PXE, and `uefi-http` boots by HTTP. `secure-boot` starts only loaders signed by
 * Microsoft, as do `arm64-pxe` and `arm64-http`.
 */
export type Firmware = 'bios' | 'arm64-u-boot' | keyof typeof files

export const qemuProgram = (firmware: Firmware = 'bios'): string =>
  `qemu-system-${firmware.startsWith('arm64') ? 'aarch64' : 'x86_64'}`

export const ovmfDirectory = '/usr/share/OVMF'
const arm64Files = { code: '../AAVMF/AAVMF_CODE.ms.fd', variables: '../AAVMF/AAVMF_VARS.ms.fd' }
export const uBootFile = '/usr/lib/u-boot/qemu_arm64/u-boot.bin'
const files = {
  uefi: { code: 'OVMF_CODE_4M.fd', variables: 'OVMF_VARS_4M.fd' },
  'uefi-http': { code: 'OVMF_CODE_4M.fd', variables: 'OVMF_VARS_4M.fd' },
  'secure-boot': { code: 'OVMF_CODE_4M.ms.fd', variables: 'OVMF_VARS_4M.ms.fd' },
  'arm64-pxe': arm64Files,
  'arm64-http': arm64Files,
} as const

/** The file with a UEFI machine's boot entries and keys. The file is next to the machine's serial log. */
const variablesFile = (serialFile: string): string =>
  path.join(path.dirname(serialFile), 'firmware-variables')

/** Creates the machine's UEFI variables file on its first power-on. */
export async function prepareFirmware(firmware: Firmware, serialFile: string): Promise<void> {
  if (firmware === 'bios' || firmware === 'arm64-u-boot') return
  const target = variablesFile(serialFile)
  if (!existsSync(target))
    await copyFile(path.join(ovmfDirectory, files[firmware].variables), target)
}

/** The QEMU arguments for the machine type, firmware, random number generator and network card (on netdev `lan`). */
export function firmwareArguments(
  firmware: Firmware,
  { mac, serialFile }: { readonly mac: string; readonly serialFile: string },
): (readonly [string, string])[] {
  const card = `virtio-net-pci,netdev=lan,mac=${mac},bootindex=1`
  if (firmware === 'bios') {
    return [
      ['-machine', 'pc,graphics=off'],
      ['-device', card],
      ['-device', 'virtio-rng-pci'],
    ]
  }
  const arm64 = [
    ['-machine', 'virt'],
    ['-cpu', 'cortex-a72'],
  ] as const
  if (firmware === 'arm64-u-boot')
    return [
      ...arm64,
      ['-bios', uBootFile],
      ['-device', `${card},romfile=`],
      ['-device', 'virtio-rng-pci'],
    ]
  const flashDrive = (unit: number, file: string, isReadOnly: boolean) =>
    [
      '-drive',
      `if=pflash,unit=${unit},format=raw,readonly=${isReadOnly ? 'on' : 'off'},file=${file}`,
    ] as const
  return [
    // With Secure Boot, only firmware code in system management mode may change the keys.
    ...(firmware.startsWith('arm64')
      ? arm64
      : ([
          ['-machine', `q35,graphics=off,smm=${firmware === 'secure-boot' ? 'on' : 'off'}`],
        ] as const)),
    ...(firmware === 'secure-boot'
      ? ([['-global', 'driver=cfi.pflash01,property=secure,value=on']] as const)
      : []),
    flashDrive(0, path.join(ovmfDirectory, files[firmware].code), true),
    flashDrive(1, variablesFile(serialFile), false),
    // Disable the iPXE ROM of QEMU's network card, so that the firmware's own PXE client runs, as on most machines.
    ['-device', `${card},romfile=`],
    // Debian 13's OVMF needs a random number generator to boot over the network.
    ['-device', 'virtio-rng-pci'],
    // For HTTP boot, disable PXE, which the firmware would otherwise try first.
    ...(firmware.endsWith('-http')
      ? [disableFeature('IPv4PXESupport'), disableFeature('IPv6PXESupport')]
      : []),
  ]
}

/** Switches a feature of OVMF off. */
const disableFeature = (feature: string) =>
  ['-fw_cfg', `name=opt/org.tianocore/${feature},string=no`] as const
