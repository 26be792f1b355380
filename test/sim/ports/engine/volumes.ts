import type { Volumes } from '../../../../src/ports/engine/volumes.ts'

/** A stub for an agent whose images declare no volumes. */
export const noVolumes: Volumes = {
  declaredBy: async () => [],
  list: async () => [],
  remove: async () => true,
}
