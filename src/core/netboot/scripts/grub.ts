/** Writes boot scripts for GRUB, from the templates in `grub/`. */
import { assert } from '../../../base/assert.ts'
import {
  type AfterWait,
  fillInScript,
  otherServersMax,
  pathOf,
  kernelArguments,
  type ScriptWriter,
} from './boot-script.ts'

export interface GrubTemplates {
  /** `grub/network.cfg` */
  readonly network: string
  /** `grub/boot.cfg` */
  readonly boot: string
  /** `grub/wait.cfg` */
  readonly wait: string
}

/**
 * What `grub/network.cfg` does next. GRUB makes no DHCP requests, so `new-boot` requires a restart into the firmware.
 * The script treats `new-boot` as a failed attempt, and restarts the machine only after several failures. A plain retry
 * may succeed, because another node may have assigned the machine's address only a moment ago.
 */
const nextSteps: Readonly<Record<AfterWait, string>> = {
  retry: 'retry',
  'new-boot': 'failed',
  disk: 'disk',
}

/** The configuration that GRUB reads first, on every machine. `port`: where the node serves `/boot/`. */
export const renderGrubConfig = (
  { network }: Pick<GrubTemplates, 'network'>,
  port: number,
): string => render(network, { port: [String(port)] })

/** `drives` is the number of disks to try if the network boot fails (`countBootDrives`). */
export function createGrubWriter(
  templates: Pick<GrubTemplates, 'boot' | 'wait'>,
  drives: number,
): ScriptWriter {
  return {
    boot: (boot) => {
      const others = 'nonce' in boot ? boot.otherServers.slice(0, otherServersMax) : []
      const nodes = [boot.server, ...others]
      const kernel = pathOf(boot, boot.image.kernel)
      // GRUB begins the kernel's command line with the name of the file.
      const loaderBytes = Math.max(
        ...nodes.map((node) => `BOOT_IMAGE=(http,${node})${kernel} `.length),
      )
      return render(templates.boot, {
        title: [`Jangada: booting ${boot.mac} from`],
        nodes,
        fallback: [drives === 0 ? 'restart' : 'disk'],
        kernel: [kernel],
        initramfs: [pathOf(boot, boot.image.initramfs)],
        arguments: kernelArguments(boot, { initrd: [], loaderBytes }),
      })
    },
    wait: (reason, next) =>
      render(templates.wait, { reason: [`Jangada: ${reason}`], next: [nextSteps[next]] }),
    // Not needed: GRUB always sends the serial number.
    askWithSerial: () => '',
  }
}

/** Each value is a list of words. Each word is put in single quotes, so that GRUB expands nothing in it. */
const render = (template: string, values: Readonly<Record<string, readonly string[]>>): string =>
  fillInScript(
    template,
    Object.fromEntries(
      Object.entries(values).map(([name, words]) => {
        assert(!words.some((word) => word.includes("'")), `${name} contains no quotation marks`)
        return [name, words.map((word) => `'${word}'`).join(' ')]
      }),
    ),
  )
