/**
 * No unit is placed on a machine that is being drained. `SchedulerMachine.drain` says when the machine's existing
 * units leave.
 */
import type { Constraint } from './constraint.ts'

export const drain: Constraint<{ readonly kind: 'draining' }> = {
  enforced: 'atPlacement',
  labels: { draining: 'being drained' },
  obstacle: (_, { machine }) => (machine.drain === 'none' ? undefined : { kind: 'draining' }),
  describe: () => 'the machine is being drained',
  remedy: (_, { machine }) => `jangada undrain ${machine}`,
  violation: (_, { machine }) =>
    machine.drain === 'none' ? undefined : 'the machine is being drained',
}
