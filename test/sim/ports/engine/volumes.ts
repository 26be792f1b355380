import type { Volumes } from '../../../../src/ports/engine/volumes.ts'

/** A stub for an agent whose images declare no volumes, on an engine that nobody prunes. */
export const noVolumes: Volumes = {
  declaredBy: async () => [],
  list: async () => [],
  remove: async () => true,
  hold: async () => undefined,
  held: async () => [],
  release: async () => undefined,
}
