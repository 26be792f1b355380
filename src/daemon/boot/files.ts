/** The boot loaders and boot script templates that are embedded in the binary. */
import { assertPresent } from '../../base/assert.ts'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import type { ScriptTemplates } from '../../node/boot/http.ts'
import { embeddedAsset } from '../../platform/assets.ts'
import { embeddedStaticFiles } from '../../platform/static-files.ts'

const signedLoaders = ['shimx64.efi', 'grubx64.efi', 'shimaa64.efi', 'grubaa64.efi']

/** The content of each loader, by name: 7 MB in all. */
export async function readBootLoaders(): Promise<ReadonlyMap<string, Uint8Array>> {
  const loaders = new Map([['undionly.kpxe', embeddedAsset('undionly.kpxe')]])
  const files = embeddedStaticFiles()
  for (const name of signedLoaders)
    loaders.set(name, await assertPresent(files.find('loaders', name), name).plain())
  return loaders
}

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
