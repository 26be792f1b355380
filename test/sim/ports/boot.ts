/** What a simulated boot node needs. The scripts are the real ones, and the loader is a few blocks of filler. */
import { readScriptTemplates } from '../../../src/daemon/boot/files.ts'
import type { BootPorts } from '../../../src/node/boot/network-boot.ts'
import { nodeBinary, unpackPlain } from '../system-images.ts'
import type { SimulatedCard } from './network/datagrams.ts'

export const simulatedLoader = Uint8Array.from({ length: 1300 }, (_, at) => at % 251)
const network = { router: undefined, nameServers: [] }

export const simulatedBootPorts = (
  card: SimulatedCard,
  binary: Uint8Array,
  machine: { readonly isBootLinkUp: boolean; readonly isBootBinaryReadable: boolean },
): BootPorts => ({
  links: [card.link.name],
  kernelArguments: [],
  apiPort: 7381,
  findLink: () => (machine.isBootLinkUp ? card.link : undefined),
  findOwnLink: undefined,
  networkOf: () => network,
  unpack: unpackPlain,
  loadResources: async () => {
    if (!machine.isBootBinaryReadable) throw new Error('too many open files')
    return {
      datagrams: card,
      probe: card,
      binary: nodeBinary(binary),
      loaders: new Map([['undionly.kpxe', simulatedLoader]]),
      templates: readScriptTemplates(),
    }
  },
})
