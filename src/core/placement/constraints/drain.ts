/**
 * No unit is placed on a machine that is being drained. `drainFor` says when the machine's existing
 * units leave.
 */
import type { SchedulerMachine, SchedulerUnit } from '../types.ts'
import type { Constraint } from './constraint.ts'

export const drain: Constraint<{ readonly kind: 'draining' }> = {
  enforced: 'atPlacement',
  titles: { draining: 'being drained' },
  findObstacle: (_, { machine }) => (machine.drain === 'none' ? undefined : { kind: 'draining' }),
  describe: () => 'the machine is being drained',
  remedy: (_, { machine }) => `jangada machine undrain ${machine}`,
  findViolation: (_, { machine }) =>
    machine.drain === 'none' ? undefined : 'the machine is being drained',
}

/**
 * The effect of the machine's drain on a unit that is placed there. An instance of a job stays until it has finished or
 * the deadline has passed, like a batch job in Nomad.
 */
export function drainFor(
  unit: SchedulerUnit | undefined,
  machine: SchedulerMachine,
): SchedulerMachine['drain'] {
  const mayFinish = unit?.isJobInstance === true && machine.movesJobInstances !== true
  return mayFinish && machine.drain === 'replacing' ? 'none' : machine.drain
}
