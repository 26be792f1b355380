import { defineCommand, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { completes, text } from '../options.ts'
import { printJson } from '../output.ts'
import { machinePositional } from './machine-positional.ts'

export const admit = defineCommand({
  command: 'admit <machine>',
  describe: 'Admit a machine that is waiting to join',
  builder: (yargs) =>
    yargs
      .positional('machine', { ...machinePositional, ...completes('pending-machines') })
      .options({
        key: text('Admit the machine only if it has this key, as shown on its console'),
        voter: {
          type: 'boolean',
          describe: 'Allow the machine to become a voter; this needs a disk',
        },
        disk: {
          type: 'boolean',
          describe: 'The machine may keep its data on an empty disk, and become a voter',
        },
        'erase-disk': text('Like --disk, but delete everything on the disk with this id'),
        yes: {
          type: 'boolean',
          describe: 'Erase the disk. Without it, --erase-disk only shows whose data is there',
        },
      })
      .example([
        ['$0 machine admit jangada-123456', ''],
        ['$0 machine admit jangada-123456 --disk', ''],
        ['$0 machine admit n2 --voter', 'Let a running worker vote'],
      ])
      .epilogue(
        '"jangada machines --pending" lists the waiting machines. Without options, the machine\'s profile decides ' +
          'whether it may use a disk and vote. With --no-voter, it may not vote. After a reboot, a machine rejoins ' +
          'automatically. It must be admitted again only if the admission policy is "approve", or if it may vote ' +
          'but has no disk. A running machine starts using its disk at its next boot.',
      ),
  handler: async (args) => {
    const { environment, machine, key: keyHash, voter, disk, 'erase-disk': eraseId, json } = args
    const { yes: isConfirmed = false } = args
    if (keyHash !== undefined && !/^[0-9a-f]{64}$/.test(keyHash)) {
      throw usageError(
        '--key needs all 64 digits of the key',
        "copy them from the machine's console; jangada machines --pending --full shows them too",
      )
    }
    if (eraseId !== undefined && !/^[0-9a-f]{8,32}$/.test(eraseId)) {
      throw usageError(
        `"${eraseId}" is not the id of a disk`,
        'jangada machines --pending shows the ids in the column DISK. For an empty disk, use --disk',
      )
    }
    const node = openNode(args)
    // Read the members first, because the node that answers may be the one that loses its permissions.
    const members = voter === false && !json ? (await node.listMembers()).members : []
    const response = await node.admitMachine(machine, {
      ...(keyHash === undefined ? {} : { keyHash }),
      ...(voter === undefined ? {} : { roleCeiling: voter ? 'voter' : 'worker' }),
      ...(eraseId === undefined && disk ? { disk: {} } : {}),
      ...(eraseId === undefined ? {} : { disk: { eraseId, isConfirmed } }),
    })
    if (json) return printJson(environment, response)
    const role = response.mayVote ? ', and may vote' : ''
    environment.printLines(`Machine ${response.name} (${response.id}) admitted${role}\n`)
    if (members.some(({ machineId }) => machineId === response.id)) {
      environment.printLines([
        'It keeps all permissions while it is a member. A standby leaves now, and a voter when another machine can replace it.',
        'next: jangada cluster members',
      ])
    }
  },
})
