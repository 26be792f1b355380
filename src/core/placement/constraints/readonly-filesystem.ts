/**
 * No unit is placed on a machine with the condition `ReadonlyFilesystem`: its container engine or its node
 * cannot write to its disk, so the unit may not start.
 */
import type { Constraint } from './constraint.ts'

export const readonlyFilesystem: Constraint<{ readonly kind: 'readonlyFilesystem' }> = {
  enforced: 'atPlacement',
  titles: { readonlyFilesystem: 'read-only disk' },
  findObstacle: (_, { machine }) =>
    machine.readonlyFilesystem === true ? { kind: 'readonlyFilesystem' } : undefined,
  describe: () => 'a disk of the machine is read-only',
  remedy: (_, { machine }) => `repair or replace the disk of ${machine}`,
  findViolation: (_, { machine }) =>
    machine.readonlyFilesystem === true ? 'a disk of the machine is read-only' : undefined,
}
