/**
 * No unit is placed on a lost machine. Its own units stay placed there until they run elsewhere. If many
 * machines are lost at the same time, their units are replaced at a limited rate (`Snapshot.movesMax`).
 */
import type { Constraint } from './constraint.ts'

type LostObstacle =
  | { readonly kind: 'machineLost' }
  /** The unit waits on its lost machine, because other units are replaced first. */
  | { readonly kind: 'rateLimited' }

export const machineLost: Constraint<LostObstacle> = {
  enforced: 'always',
  titles: { machineLost: 'lost', rateLimited: 'rate limit for replacements' },
  findObstacle: (_, { machine }) =>
    machine.status === 'lost' ? { kind: 'machineLost' } : undefined,
  describe: ({ kind }) =>
    kind === 'machineLost'
      ? 'the machine is lost'
      : 'replacements are rate-limited, because many machines were lost at the same time: other units start first',
  remedy: ({ kind }, { machine }) =>
    kind === 'machineLost' ? `start ${machine} again` : undefined,
  isTemporary: ({ kind }) => kind === 'rateLimited',
  findViolation: (_, { machine }) =>
    machine.status === 'ready' ? undefined : 'the machine is lost',
}
