/**
 * No unit is placed on a machine whose container engine is not responding (its condition `EngineReady` is
 * false). Running units stay, because their containers keep running without the engine. Units that are
 * waiting to start are moved as in a drain: the replacement starts first.
 */
import type { Constraint } from './constraint.ts'

export const engineReady: Constraint<{ readonly kind: 'engineDown' }> = {
  enforced: 'atPlacement',
  titles: { engineDown: 'container engine down' },
  findObstacle: (_, { machine }) =>
    machine.engineDown === true ? { kind: 'engineDown' } : undefined,
  describe: () => 'the container engine of the machine does not answer',
  remedy: (_, { machine }) => `on ${machine}: systemctl restart docker`,
  findViolation: (_, { machine }) =>
    machine.engineDown === true ? 'the container engine does not answer' : undefined,
}
