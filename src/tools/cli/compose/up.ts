import type { InferredOptionTypes } from 'yargs'
import { isJangadaError } from '../../../base/errors.ts'
import type { ProjectPlan } from '../../../core/compose/plan.ts'
import { planProject } from '../../../core/compose/project.ts'
import { changesNetwork, isSpreadFile } from '../../../core/compose/unit-file.ts'
import type { VolumesAnswer } from '../../../node/api/answers.ts'
import type { DeploymentAnswer, RevisionAnswer } from '../../../node/api/projects/answers.ts'
import { defineCommand, usageError } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { texts } from '../options.ts'
import { type PrepareOptions, prepareServices } from './prepare.ts'
import {
  deploy,
  type ProjectArguments,
  readProject,
  readRevision,
  requireValid,
  servicesPositional,
  withProjectOptions,
} from './project.ts'
import { goBack } from './rollback.ts'
import { withReplicas } from './scale.ts'
import { restartServices } from './stop.ts'
import { finishDeployment, type WaitArguments, waitOptions } from './wait.ts'

export const uploadOptions = {
  build: { type: 'boolean', describe: 'Build images even if their files have not changed' },
  upload: texts('Upload this mounted path, although it is large'),
  volume: texts('Mount an empty volume in place of this path, although it has files'),
} as const

export const spreadOption = {
  spread: {
    type: 'boolean',
    describe:
      'Spread the services over the machines; --no-spread keeps them on one. Later commands keep the choice',
  },
} as const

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
        'remove-orphans': {
          type: 'boolean',
          describe: 'Remove services that the file no longer has',
        },
        'force-recreate': {
          type: 'boolean',
          describe: 'Also restart the services that have not changed',
        },
        scale: texts('SERVICE=NUMBER: run this many containers of the service'),
        ...spreadOption,
        ...uploadOptions,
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
    const { environment } = args
    const { plan, loaded, current, prepare } = await planForCluster(args, args.services)
    const { node } = prepare
    const prepared = await prepareServices(plan, prepare)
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
    const apart = others.find(({ file }) => isSpreadFile(file) !== plan.isSpread)
    if (apart !== undefined) {
      throw usageError(
        `${apart.name} is not part of this deployment, and could no longer reach the other services`,
        'deploy all services and profiles of the project with this option, and add --remove-orphans',
      )
    }
    const all = [...prepared, ...others].toSorted((a, b) => (a.name < b.name ? -1 : 1))
    const services = withReplicas(all, args.scale ?? [])
    const answer = await deploy(node, plan.name, { services, start, basedOn: current.number })
    const restarted = args['force-recreate'] ? start : blockedUpdates(plan, current, prepared)
    if (restarted.length > 0) return restartServices({ ...args, services: restarted }, plan.name)
    const watch = watchUpdates(args, plan, answer, current.number)
    return finishDeployment(args, node, { project: plan.name, answer, services, start, ...watch })
  },
})

/** Plans the services with these names, or all of them, and prints the warnings. Throws JGD_COMPOSE_INVALID. */
export async function planForCluster(
  args: ProjectArguments &
    InferredOptionTypes<typeof uploadOptions> & { readonly spread?: boolean | undefined },
  services: readonly string[],
) {
  const { environment, json } = args
  const node = openNode(args)
  const { loaded, files, report } = await readProject(args)
  if (report.errors.length > 0) requireValid(environment, report)
  const { volumes } = await node.get<VolumesAnswer>('/v1/volumes')
  const existingVolumes = new Set(volumes.map(({ name }) => name))
  const options = { profiles: args.profile ?? [], volumePaths: args.volume ?? [], existingVolumes }
  const current = await readCurrentRevision(node, loaded.name)
  const wasSpread = current.services[0] && isSpreadFile(current.services[0].file)
  const plan = planProject(
    loaded,
    { ...options, services, spread: args.spread ?? wasSpread },
    report,
  )
  requireValid(environment, report)
  const prepare: PrepareOptions = {
    node,
    files,
    current: current.services,
    uploadPaths: args.upload ?? [],
    rebuilds: args.build === true,
    progress: (line) => (json ? undefined : environment.stderr(`${line}\n`)),
  }
  return { plan, loaded, current, prepare }
}

/** The services whose rolling update would never end, because their earlier containers block a changed network. */
function blockedUpdates(
  plan: ProjectPlan,
  current: RevisionAnswer,
  prepared: RevisionAnswer['services'],
): string[] {
  const fileOf = (all: typeof prepared, name: string): string =>
    all.find((each) => each.name === name)?.file ?? ''
  return plan.services.flatMap(({ name, update }) =>
    update && changesNetwork(fileOf(current.services, name), fileOf(prepared, name)) ? name : [],
  )
}

/** Follows `monitor` and `failure_action` in the `update_config` of the services that are replaced. */
function watchUpdates(
  args: WaitArguments,
  plan: ProjectPlan,
  { number, units }: DeploymentAnswer,
  earlier: number,
) {
  const replaced = plan.services.filter(({ name }) =>
    units.some(({ service, change }) => service === name && change === 'replaced'),
  )
  return {
    monitorMs: Math.max(0, ...replaced.map(({ update }) => update?.monitorMs ?? 0)),
    rollBack: async (failed: string): Promise<boolean> => {
      if (!replaced.some(({ name, update }) => name === failed && update?.rollsBack)) return false
      await goBack(args, plan.name, { from: number, to: earlier })
      return true
    },
  }
}

async function readCurrentRevision(node: NodeClient, project: string): Promise<RevisionAnswer> {
  try {
    return await readRevision(node, project)
  } catch (error) {
    if (isJangadaError(error, 'JGD_NOT_FOUND')) return { number: 0, services: [] }
    throw error
  }
}
