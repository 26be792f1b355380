import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { resolveUnits, unitsPositional } from '../units/unit-names.ts'
import { changeUnits, finishChange } from './change-units.ts'
import { waitOptions, timeoutMsOf } from './options.ts'
import { alreadyLoadedOutcome, type CheckOutcome, stopOutcome } from './outcomes.ts'

export const stop = defineCommand({
  command: 'stop <units..>',
  describe: 'Stop units, but keep them assigned to their machines',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options(waitOptions)
      .example([
        ['$0 stop web', ''],
        ["$0 stop 'hello@*'", 'All instances'],
      ])
      .epilogue('"jangada start" starts the units on the same machines again.'),
  handler: async (args) => {
    const node = openNode(args, timeoutMsOf(args))
    const names = await resolveUnits(node, args.units)
    const { units } = await node.listUnits()
    const alreadyLoaded = new Set(
      units.flatMap((row) => (row.desired === 'loaded' ? row.name : [])),
    )
    const changed = await changeUnits(
      node,
      'stop',
      names.map((name) => ({ name })),
    )
    const outcome: CheckOutcome = (rows, unchangedMs, name) =>
      (alreadyLoaded.has(name) ? alreadyLoadedOutcome : stopOutcome)(rows, unchangedMs, name)
    await finishChange(args, node, changed, outcome, 'jangada units')
  },
})
