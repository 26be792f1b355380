/**
 * A unit with `--device` needs a machine that has the device. The rule accepts any machine that does not report its
 * devices.
 */
import type { Constraint } from './constraint.ts'

export const devices: Constraint<{ readonly kind: 'noDevice'; readonly device: string }> = {
  // A placed unit stays if its device is missing: after a boot, a device may appear later than the agent.
  enforced: 'atPlacement',
  titles: { noDevice: 'device missing' },
  findObstacle({ needs }, { machine }) {
    const device = needs.devices?.find((path) => machine.devices?.includes(path) === false)
    return device === undefined ? undefined : { kind: 'noDevice', device }
  },
  obstacleAfterChange: (unit, state, cluster) => devices.findObstacle(unit, state, cluster),
  describe: ({ device }) => `the machine has no device ${device}`,
  remedy: ({ device }, { machine, unit }) =>
    `attach ${device} to ${machine} or load its driver there, or remove the device from ${unit}`,
  findViolation({ needs }, { machine }) {
    if (needs.devices === undefined || machine.devices === undefined) return undefined
    const [missing] = new Set(needs.devices).difference(new Set(machine.devices))
    return missing && `it needs the device ${missing}`
  },
}
