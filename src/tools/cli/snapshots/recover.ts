import type { RecoveryPlan } from '../../offline/recover.ts'
import { stateDirectoryOption } from '../cluster/machine-options.ts'
import { absolutePathOf, defineCommand } from '../command.ts'
import { text } from '../options.ts'
import { printResult } from '../output.ts'
import { stateLines } from './state-text.ts'

export const recover = defineCommand({
  command: 'recover',
  describe: 'Recover the cluster when most voters are lost permanently',
  builder: (yargs) =>
    yargs
      .options({
        yes: { type: 'boolean', describe: 'Recover. Without it, only show what would be lost' },
        log: text('Recover from this log in the state directory, such as wal.aside-TIME'),
        'state-dir': stateDirectoryOption,
      })
      .example([
        ['$0 cluster recover', ''],
        ['$0 cluster recover --yes', ''],
      ])
      .epilogue(
        'Makes the voter on this machine the only voter. Stop its node first. If several voters are ' +
          'left, recover on the voter with the highest log entry. Then rotate the CA before any other ' +
          'machine restarts: the lost writes may include a rotation. Then start the other old voters. ' +
          'Each learns of the recovery from this machine, and joins as a new member.',
      ),
  handler: async (args) => {
    const { environment, yes = false, log } = args
    const { planRecovery, recover: recoverState } = await environment.offline()
    const directory = absolutePathOf(args, 'state-dir') ?? environment.defaults.stateDirectory
    const plan = await (yes ? recoverState : planRecovery)(directory, log)
    printResult(args, { ...plan, done: yes }, [...planLines(plan), ...resultLines(plan, yes)])
  },
})

function planLines({ kept, member, commit, last, others, log }: RecoveryPlan): string[] {
  const unconfirmed = last - commit
  return [
    `kept: the state of member ${member} in ${log}`,
    ...stateLines(kept),
    unconfirmed === 0
      ? '  all its log entries are known to be committed'
      : `  the last ${unconfirmed} log entries, after entry ${commit}, may not have been committed`,
    `lost: writes after log entry ${last}, if other members had any`,
    others.length === 0
      ? 'removed: no other members'
      : `removed: ${others.map((other) => `member ${other.memberId} at ${other.address}`).join(', ')}`,
  ]
}

function resultLines({ newMember, log }: RecoveryPlan, isDone: boolean): string[] {
  if (!isDone) return ['nothing was changed', 'next: jangada cluster recover --yes']
  return [
    `done: member ${newMember} on this machine is the only voter; the old log ${log} was kept`,
    'next: systemctl start jangada; then jangada cluster ca rotate --force; then start the other machines. If a worker refuses the cluster, empty its state directory and join it again',
  ]
}
