/**
 * A host unit runs under its machine's systemd, not in a container. It needs a machine whose systemd the agent can
 * reach.
 */
import type { Constraint } from './constraint.ts'

export const systemd: Constraint<{ readonly kind: 'noSystemd' }> = {
  // A placed unit stays if its machine stops reporting systemd: the agent might just have started earlier than D-Bus.
  enforced: 'atPlacement',
  titles: { noSystemd: 'no systemd' },
  findObstacle: ({ rules }, { machine }) =>
    rules.needsSystemd === true && machine.hasSystemd !== true ? { kind: 'noSystemd' } : undefined,
  obstacleAfterChange: (unit, state, cluster) => systemd.findObstacle(unit, state, cluster),
  describe: () => 'a host unit needs systemd and its D-Bus, and the machine has not reported them',
  remedy: (_, { machine }) =>
    `on ${machine}: boot with systemd, install dbus, and restart an up-to-date jangada`,
  findViolation: ({ rules }, { machine }) =>
    rules.needsSystemd === true && machine.hasSystemd !== true ? 'it needs systemd' : undefined,
}
