/** The alert about what `core/what-if` predicts. It leaves the reason to the command, because reasons quote changing numbers. */
import { shellSafeMachineName } from '../../base/machines/argument.ts'
import type { AlertRule } from './rule.ts'

const promiseTexts = {
  failover: 'its volumes are meant to fail over',
  replicas: 'it has several replicas',
  'host-name': 'it has a host name',
  address: 'it is a floating address',
}

export const wouldNotSurvive: AlertRule = {
  name: 'JangadaWouldNotSurvive',
  severity: 'warning',
  forMs: 300_000,
  plural: 'services or addresses would not survive the loss of a machine',
  command: 'jangada machine what-if',
  hasFacts: ({ brokenPromises }) => brokenPromises !== undefined,
  *problems({ brokenPromises = [], machines, voters }) {
    const away = machines.flatMap(({ id, status, drain, power }) =>
      status !== 'left' && !power && (status === 'lost' || drain) ? id : [],
    )
    const lacksVoter = voters.some(({ isReachable }) => !isReachable)
    for (const { subject, promise, machine, keepsQuorum, isConfirmed } of brokenPromises) {
      const summary = `${subject} would not survive the loss of ${machine.name}`
      const command = `jangada machine what-if ${shellSafeMachineName(machine)}`
      yield {
        subject,
        ...(promise !== 'address' && { unit: subject }),
        summary,
        description: `${summary}, although ${promiseTexts[promise]}. Next: ${command}`,
        causedBy: away,
        // `quorumAtRisk` covers a voter that is missing.
        isOutdated: !isConfirmed || (lacksVoter && !keepsQuorum),
      }
    }
  },
}
