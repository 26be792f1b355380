/** The facts of a machine that passes all checks. */
import type { Inspection } from '../../src/core/conditions/checks/inspection.ts'

export const healthyInspection: Inspection = {
  isRoot: true,
  kernel: '6.1.0-28-amd64',
  engine: { version: '20.10.24+dfsg1', liveRestore: true },
  missingPrograms: [],
  missingKernelOptions: [],
  missingControllers: [],
  takenPorts: [],
  isClockSynchronised: true,
  stateDisk: {
    path: '/var/lib/jangada',
    isWritable: true,
    use: { freeBytes: 2 ** 34, bytesPercent: 20, inodesPercent: 5 },
  },
}
