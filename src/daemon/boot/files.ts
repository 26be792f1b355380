/** The boot loaders and boot script templates that are embedded in the binary. */
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import type { ScriptTemplates } from '../../node/boot/http.ts'
import { embeddedAsset } from '../../platform/assets.ts'

const loaderNames = ['undionly.kpxe', 'shimx64.efi', 'grubx64.efi'] as const

export const readBootLoaders = (): ReadonlyMap<string, Uint8Array> =>
  new Map(loaderNames.map((name) => [name, embeddedAsset(`loaders/${name}`)]))

export const readScriptTemplates = (): ScriptTemplates => ({
  ipxe: {
    boot: template('ipxe/boot.ipxe'),
    wait: template('ipxe/wait.ipxe'),
    retry: template('ipxe/retry.ipxe'),
    disk: template('ipxe/disk.ipxe'),
    serial: template('ipxe/serial.ipxe'),
  },
  grub: {
    network: template('grub/network.cfg'),
    boot: template('grub/boot.cfg'),
    wait: template('grub/wait.cfg'),
  },
})

const template = (name: string): string => fromUtf8(embeddedAsset(name))
