import { unitsOfService } from '../../../base/units/projects.ts'
import { planProject } from '../../../core/compose/project.ts'
import { placeholders, unitFileOf } from '../../../core/compose/unit-file.ts'
import { toPlainData } from '../../../core/compose/values.ts'
import { toYaml } from '../../../core/compose/yaml.ts'
import { defineCommand } from '../command.ts'
import { printJson } from '../output.ts'
import { readProject, requireValid, withProjectOptions } from './project.ts'
import { spreadOption } from './up.ts'

export const config = defineCommand({
  command: 'config',
  describe: 'Check a Compose file, and print it with its variables replaced',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .options({
        quiet: { alias: 'q', type: 'boolean', describe: 'Only check the file' },
        services: { type: 'boolean', describe: 'Print the names of the services' },
        units: { type: 'boolean', describe: 'Print the unit files that "up" would submit' },
        ...spreadOption,
      })
      .epilogue('No node is needed.'),
  handler: async (args) => {
    const { environment } = args
    const { loaded, report } = await readProject(args)
    if (report.errors.length > 0) requireValid(environment, report)
    const options = {
      profiles: args.profile ?? [],
      services: [],
      volumePaths: [],
      existingVolumes: new Set<string>(),
      spread: args.spread,
    }
    const plan = planProject(loaded, options, report)
    requireValid(environment, report)
    const names = plan.services.map(({ name }) => name)
    const merged = toPlainData(loaded.root) as { services: Record<string, unknown> }
    const services = Object.fromEntries(names.map((name) => [name, merged.services[name]]))
    const document = { ...merged, name: plan.name, services }
    if (args.quiet) return
    if (args.services) environment.printLines(names)
    else if (args.units) {
      const files = plan.services.map(
        (each) =>
          `# ${unitsOfService(plan.name, each).join(', ')}\n${unitFileOf(plan, each, placeholders)}`,
      )
      environment.printText(files.join('\n'))
    } else if (args.json) printJson(environment, document)
    else environment.printText(toYaml(document))
  },
})
