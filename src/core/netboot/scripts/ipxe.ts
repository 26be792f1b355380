/** Writes boot scripts for iPXE, from the templates in `ipxe/`. */
import { assert } from '../../../base/assert.ts'
import { fillInScript, pathOf, kernelArguments, type ScriptWriter } from './boot-script.ts'

export interface IpxeTemplates {
  /** `ipxe/boot.ipxe` */
  readonly boot: string
  /** `ipxe/wait.ipxe` */
  readonly wait: string
  /** `ipxe/retry.ipxe` */
  readonly retry: string
  /** `ipxe/disk.ipxe` */
  readonly disk: string
  /** `ipxe/serial.ipxe` */
  readonly serial: string
}

/** UEFI machines find the initramfs by the name that the script gives it. */
const initrd = ['initrd=initrd.img']

/** `drives` is the number of disks to try if the network boot fails (`countBootDrives`). */
export function createIpxeWriter(templates: IpxeTemplates, drives: number): ScriptWriter {
  // The machine runs these commands when it cannot boot over the network now.
  const fallbackScript =
    drives === 0 ? templates.retry : render(templates.disk, { drives: String(drives) })
  return {
    boot: (boot) =>
      render(templates.boot, {
        mac: boot.mac,
        server: boot.server,
        kernel: `http://${boot.server}${pathOf(boot, boot.image.kernel)}`,
        initramfs: `http://${boot.server}${pathOf(boot, boot.image.initramfs)}`,
        arguments: kernelArguments(boot, { initrd, loaderBytes: 0 }).join(' '),
      }) + fallbackScript,
    // `new-boot` is the same as `retry` here, because iPXE repeats its DHCP request before each new attempt.
    wait: (reason, next) =>
      render(templates.wait, { reason, next: next === 'disk' ? 'disk' : 'retry' }) + fallbackScript,
    askWithSerial: () => templates.serial + fallbackScript,
  }
}

function render(template: string, values: Readonly<Record<string, string>>): string {
  for (const [name, value] of Object.entries(values)) {
    assert(!value.includes('${') && !value.includes('||'), `${name} contains no iPXE code`)
  }
  return fillInScript(template, values)
}
