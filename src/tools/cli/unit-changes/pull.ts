/** `jangada service pull`: takes the newest image of a unit's tag. */
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { unitOrTemplate } from '../units/history.ts'
import { resolveUnit } from '../units/unit-names.ts'
import { placementWaitOptions, timeoutMsOf } from './options.ts'
import { finishSwitch } from './rollback.ts'

export const pull = defineCommand({
  command: 'pull <unit>',
  describe: 'Update a unit, or a template and its instances, to the newest image of its tag',
  builder: (yargs) =>
    yargs
      .positional('unit', unitOrTemplate)
      .options(placementWaitOptions)
      .example([
        ['$0 service pull web', ''],
        ['$0 service pull hello@', 'The template hello@.service and its instances'],
      ])
      .epilogue(
        'A unit keeps the image that it first ran, even if its tag moves. If the registry has another image under the ' +
          'tag, this command starts an update. "jangada service rollback" restores the earlier image.',
      ),
  handler: async (args) => {
    const node = openNode(args, timeoutMsOf(args))
    const name = await resolveUnit(node, args.unit)
    const response = await node.pullUnitImage(name)
    const verb = response.units.length === 0 ? 'already has' : 'gets'
    if (!args.json)
      args.environment.printLines(`Unit ${name} ${verb} the image ${response.registryDigest}\n`)
    await finishSwitch(args, node, name, response)
  },
})
