/** The state that an agent reports for a running unit, with default values for tests. */
import type { MachineId } from '../../src/base/ids.ts'
import type { UnitStateRecord } from '../../src/core/records/schemas/unit.ts'

export const runningState = (unit: string, machine: MachineId): UnitStateRecord => ({
  v: 1,
  unit,
  machine,
  generation: 1,
  hash: 'h',
  load: 'loaded',
  active: 'active',
  sub: 'running',
  containerId: '',
  image: '',
  imageDigest: '',
  restarts: 0,
  sinceMs: 0,
  message: '',
})
