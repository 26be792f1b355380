import { JangadaError } from '../../../base/errors.ts'
import { defineCommand } from '../command.ts'
import { machinePositional } from '../machines/machine-positional.ts'
import { openNode } from '../node-client.ts'
import { printResult } from '../output.ts'

const leaderText = (name: string, memberId: number): string =>
  `${name} (member ${memberId}) is the leader\n`

const transfer = defineCommand({
  command: 'transfer <machine>',
  describe: 'Transfer the leadership to another voter',
  builder: (yargs) =>
    yargs.positional('machine', machinePositional).example('$0 cluster leader transfer n2', ''),
  handler: async (args) => {
    const { machine } = args
    const response = await openNode(args).transferLeadership({ machine })
    printResult(args, response, leaderText(response.name, response.memberId))
  },
})

export const leader = defineCommand({
  command: 'leader',
  describe: 'Show the leader, or transfer the leadership',
  builder: (yargs) =>
    yargs
      .command(transfer)
      .example([
        ['$0 cluster leader', ''],
        ['$0 cluster leader transfer n2', ''],
      ])
      .epilogue(
        'The exit code is 1 while there is no leader. "jangada cluster members" lists all members.',
      ),
  handler: async (args) => {
    const { members } = await openNode(args).listMembers()
    const found = members.find(({ isLeader }) => isLeader)
    if (found === undefined) {
      throw new JangadaError('JGD_NO_QUORUM', 'this node knows no leader', {
        hint: 'see "jangada status": a majority of the voters must be up and reach each other',
      })
    }
    printResult(args, found, leaderText(found.name, found.id))
  },
})
