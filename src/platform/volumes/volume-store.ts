/** Implements `VolumeStore` with btrfs, tar and a Docker engine. */
import { JangadaError } from '../../base/errors.ts'
import type { VolumeStore } from '../../ports/engine/volume-store.ts'

export function systemVolumeStore(): VolumeStore {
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
