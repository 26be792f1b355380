/**
 * No unit is placed on a machine that is being switched off. Once the machine is off, the scheduler treats it as lost,
 * and `../wake-plan.ts` decides whether to wake it. Only `../explain.ts` produces the obstacles `machineOff` and
 * `machineWaking`.
 */
import type { Constraint } from './constraint.ts'

const texts = {
  switchingOff: 'the machine is being switched off',
  machineOff: 'the machine is off, and is woken if the unit fits no running machine',
  machineWaking: 'the machine is being woken',
}

export const power: Constraint<{ readonly kind: keyof typeof texts }> = {
  enforced: 'atPlacement',
  titles: { switchingOff: 'being switched off', machineOff: 'off', machineWaking: 'being woken' },
  findObstacle: (_, { machine }) =>
    machine.power === 'switchingOff' ? { kind: 'switchingOff' } : undefined,
  describe: ({ kind }) => texts[kind],
  isTemporary: () => true,
  findViolation: (_, { machine }) =>
    machine.power === 'switchingOff' ? texts.switchingOff : undefined,
}
