/** A host unit needs a machine whose systemd the agent can reach. */
import type { Constraint } from './constraint.ts'

export const systemd: Constraint<{ readonly kind: 'noSystemd' }> = {
  // A machine that has run the unit keeps it: its agent may only have started before D-Bus.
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
