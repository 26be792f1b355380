import { isJangadaError } from '../../../base/errors.ts'
import { planProject } from '../../../core/compose/project.ts'
import type { VolumesAnswer } from '../../../node/api/answers.ts'
import type { RevisionAnswer } from '../../../node/api/projects/answers.ts'
import { defineCommand } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { texts } from '../options.ts'
import { prepareServices } from './prepare.ts'
import {
  deploy,
  readProject,
  readRevision,
  requireValid,
  servicesPositional,
  withProjectOptions,
} from './project.ts'
import { withReplicas } from './scale.ts'
import { finishDeployment, waitOptions } from './wait.ts'

export const up = defineCommand({
  command: 'up [services..]',
  describe: 'Create or update the services of a Compose file',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .positional('services', servicesPositional)
      .options({
        detach: {
          alias: 'd',
          type: 'boolean',
          describe: 'Has no effect: the containers always run in the background',
        },
        build: { type: 'boolean', describe: 'Build images even if their files have not changed' },
        'remove-orphans': {
          type: 'boolean',
          describe: 'Remove services that the file no longer has',
        },
        scale: texts('SERVICE=NUMBER: run this many containers of the service'),
        upload: texts('Upload this mounted path, although it is large'),
        volume: texts('Mount an empty volume in place of this path, although it has files'),
        ...waitOptions,
      })
      .example([
        ['$0 compose up', 'Beside compose.yaml'],
        ['$0 compose -f base.yaml -f production.yaml up', ''],
      ])
      .epilogue(
        'Only services that have changed are restarted. This computer needs no Docker, and the cluster needs no registry for built images.',
      ),
  handler: async (args) => {
    const { environment, json } = args
    const node = openNode(args)
    const { loaded, files, report } = await readProject(args)
    if (report.errors.length > 0) requireValid(environment, report)
    const { volumes } = await node.get<VolumesAnswer>('/v1/volumes')
    const existingVolumes = new Set(volumes.map(({ name }) => name))
    const options = {
      profiles: args.profile ?? [],
      services: args.services,
      volumePaths: args.volume ?? [],
      existingVolumes,
    }
    const plan = planProject(loaded, options, report)
    requireValid(environment, report)
    const current = await readCurrentRevision(node, plan.name)
    const prepared = await prepareServices(plan, {
      node,
      files,
      current: current.services,
      uploadPaths: args.upload ?? [],
      rebuilds: args.build === true,
      progress: (line) => (json ? undefined : environment.stderr(`${line}\n`)),
    })
    const start = prepared.map(({ name }) => name)
    const declared = loaded.root.entries.get('services')
    const isOrphan = (name: string): boolean =>
      declared?.kind === 'mapping' && !declared.entries.has(name)
    const others = current.services.filter(
      ({ name }) => !start.includes(name) && !(args['remove-orphans'] && isOrphan(name)),
    )
    for (const { name } of others.filter((each) => isOrphan(each.name))) {
      environment.stderr(
        `warning: the service ${name} is no longer in the file, and keeps running. To remove it: --remove-orphans\n`,
      )
    }
    const all = [...prepared, ...others].toSorted((a, b) => (a.name < b.name ? -1 : 1))
    const services = withReplicas(all, args.scale ?? [])
    const answer = await deploy(node, plan.name, { services, start, basedOn: current.number })
    await finishDeployment(args, node, { project: plan.name, answer, services, start })
  },
})

async function readCurrentRevision(node: NodeClient, project: string): Promise<RevisionAnswer> {
  try {
    return await readRevision(node, project)
  } catch (error) {
    if (isJangadaError(error, 'JGD_NOT_FOUND')) return { number: 0, services: [] }
    throw error
  }
}
