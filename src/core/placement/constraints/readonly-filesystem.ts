/**
 * No unit is placed on a machine with the condition `ReadonlyFilesystem`: its container engine cannot write
 * to its disk, so the unit would not start.
 */
import type { Constraint } from './constraint.ts'

export const readonlyFilesystem: Constraint<{ readonly kind: 'readonlyFilesystem' }> = {
  enforced: 'atPlacement',
  titles: { readonlyFilesystem: 'read-only disk' },
  findObstacle: (_, { machine }) =>
    machine.readonlyFilesystem === true ? { kind: 'readonlyFilesystem' } : undefined,
  describe: () => 'the disk of the container engine is read-only',
  remedy: (_, { machine }) => `repair or replace the disk of ${machine}`,
  findViolation: (_, { machine }) =>
    machine.readonlyFilesystem === true
      ? 'the disk of the container engine is read-only'
      : undefined,
}
