import { scheduleOfService, serviceNameOf } from '../../../base/units/projects.ts'
import { specOf } from '../../../core/compose/deployment.ts'
import { planProject } from '../../../core/compose/project.ts'
import { asSingleFile } from '../../../core/compose/single-file.ts'
import { Field, Report, toPlainData } from '../../../core/compose/values.ts'
import { toYaml } from '../../../core/compose/yaml.ts'
import { defineCommand } from '../command.ts'
import { choice } from '../options.ts'
import { printJson } from '../output.ts'
import { flagWithoutEffect } from './flags.ts'
import { readProject, requireValid, servicesPositional, withProjectOptions } from './project.ts'
import { spreadOption } from './up.ts'
import { replicaNames } from '../../../base/units/services.ts'

/** As in Docker Compose, only the volumes and networks that the chosen services use are listed. */
function listsOf(root: Field, project: string, services: readonly string[]) {
  const all = root.get('services')
  const sources = services
    .flatMap((name) => all.get(name).get('volumes').items())
    .map((item) => (item.isMapping ? item.get('source').text() : item.text()?.split(':')[0]))
  const networks = services.flatMap((name) => {
    const named = all.get(name).get('networks').entries()
    if (named.length > 0 || all.get(name).get('network_mode').isSet)
      return named.map(([key]) => key)
    return 'default'
  })
  const profiles = all.entries().flatMap(([, service]) => service.get('profiles').texts())
  return {
    services,
    volumes: root
      .get('volumes')
      .entries()
      .flatMap(([name]) => (sources.includes(name) ? name : [])),
    networks: [...new Set(networks)],
    profiles: [...new Set(profiles)].toSorted(),
    images: services.map((name) => all.get(name).get('image').text() ?? `${project}-${name}`),
  }
}

export const config = defineCommand({
  command: 'config [service..]',
  describe: 'Check a Compose file, and print it with its variables replaced',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .positional('service', servicesPositional)
      .options({
        quiet: { alias: 'q', type: 'boolean', describe: 'Only check the file' },
        services: { type: 'boolean', describe: 'Print the names of the services' },
        volumes: { type: 'boolean', describe: 'Print the names of their volumes' },
        networks: { type: 'boolean', describe: 'Print the names of their networks' },
        images: { type: 'boolean', describe: 'Print the names of their images' },
        profiles: { type: 'boolean', describe: 'Print the names of all profiles' },
        format: choice('Format of the file', ['yaml', 'json']),
        units: { type: 'boolean', describe: 'Print the unit files that "up" would submit' },
        ...spreadOption,
        // The output is always what Docker Compose prints with `--no-` before these.
        'env-resolution': flagWithoutEffect,
        'path-resolution': flagWithoutEffect,
        normalize: flagWithoutEffect,
      })
      .epilogue('No node is needed.'),
  handler: async (args) => {
    const { environment } = args
    const { loaded, report } = await readProject(args)
    if (report.errors.length > 0) requireValid(environment, report)
    const options = {
      profiles: args.profile ?? [],
      services: args.service,
      volumePaths: [],
      existingVolumes: new Set<string>(),
      spread: args.spread,
    }
    const plan = planProject(loaded, options, report)
    requireValid(environment, report)
    const names = plan.services.map(({ name }) => name)
    const merged = toPlainData(asSingleFile(loaded)) as { services: Record<string, unknown> }
    const services = Object.fromEntries(names.map((name) => [name, merged.services[name]]))
    const document = { ...merged, name: plan.name, services }
    if (args.quiet) return
    const lists = listsOf(
      new Field(loaded.root, loaded.root.at, '', new Report()),
      plan.name,
      names,
    )
    const list = (['services', 'volumes', 'networks', 'profiles', 'images'] as const).find(
      (key) => args[key],
    )
    if (list !== undefined) environment.printLines(lists[list])
    else if (args.units) {
      const files = plan.services.map((each) => {
        const units = each.schedule
          ? [`the jobs of the schedule ${scheduleOfService(plan.name, each.name)}`]
          : replicaNames(serviceNameOf(plan.name, each), each.replicas)
        return `# ${units.join(', ')}\n${specOf(plan, each).file}`
      })
      environment.printText(files.join('\n'))
    } else if (args.json || args.format === 'json') printJson(environment, document)
    else environment.printText(toYaml(document))
  },
})
