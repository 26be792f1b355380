import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { completes, text } from '../options.ts'
import { printJson } from '../output.ts'
import { machinePositional } from './machine-positional.ts'

export const admit = defineCommand({
  command: 'admit <machine>',
  describe: 'Admit a machine that waits to join',
  builder: (yargs) =>
    yargs
      .positional('machine', { ...machinePositional, ...completes('pending-machines') })
      .options({
        key: text('Admit the machine only if it has this key, as shown on its console'),
        voter: {
          type: 'boolean',
          describe: 'The machine may become a voter, for which it needs a disk',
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
        ['$0 admit 4c4c4544', ''],
        ['$0 admit 4c4c4544 --disk', ''],
      ])
      .epilogue(
        '"jangada machines --pending" lists the machines that wait. Without options, the profile of the machine says ' +
          'whether it may use a disk and vote. With --no-voter, it may not vote. You admit each machine only once: after a reboot ' +
          'it joins again by itself, unless the admission policy is "approve", or the machine may vote and has no ' +
          'disk. A machine that already runs begins to use its disk when it boots again.',
      ),
  handler: async (args) => {
    const { environment, machine, key: keyHash, voter, disk, 'erase-disk': eraseId, json } = args
    const { yes: isConfirmed = false } = args
    const response = await openNode(args).admitMachine(machine, {
      ...(keyHash === undefined ? {} : { keyHash }),
      ...(voter === undefined ? {} : { roleCeiling: voter ? 'voter' : 'worker' }),
      ...(eraseId === undefined ? (disk ? { disk: {} } : {}) : { disk: { eraseId, isConfirmed } }),
    })
    if (json) printJson(environment, response)
    else {
      const role = response.mayVote ? ', and may vote' : ''
      environment.printLines(`Machine ${response.name} (${response.id}) admitted${role}\n`)
    }
  },
})
