/** A `VolumeStore` that holds nothing. */
import { JangadaError } from '../../../../src/base/errors.ts'
import type { VolumeStore } from '../../../../src/ports/engine/volume-store.ts'

export function noVolumeStore(): VolumeStore {
  const refuse = (): never => {
    throw new JangadaError('JGD_NOT_FOUND', 'this node cannot copy volumes')
  }
  return {
    list: async () => ({ trees: [], snapshots: [], aside: [] }),
    ...{ reserve: refuse, describe: refuse, readVolume: refuse, writeVolume: refuse },
    ...{ install: refuse, release: refuse, setTreeAside: refuse, deleteTree: refuse },
    ...{ deleteAside: refuse, takeSnapshot: refuse, createTree: refuse, send: refuse },
    ...{ receive: refuse, deleteSnapshot: refuse },
  }
}
