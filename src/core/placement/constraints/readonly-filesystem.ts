/**
 * No unit is placed on a machine with the condition `ReadonlyFilesystem`: its container engine cannot write
 * to its disk, so the unit would not start.
 */
import type { Constraint } from './constraint.ts'

export const readonlyFilesystem: Constraint<{ readonly kind: 'diskReadOnly' }> = {
  enforced: 'atPlacement',
  titles: { diskReadOnly: 'read-only disk' },
  findObstacle: (_, { machine }) =>
    machine.diskReadOnly === true ? { kind: 'diskReadOnly' } : undefined,
  describe: () => 'the disk of the container engine is read-only',
  remedy: (_, { machine }) => `repair or replace the disk of ${machine}`,
  findViolation: (_, { machine }) =>
    machine.diskReadOnly === true ? 'the disk of the container engine is read-only' : undefined,
}
