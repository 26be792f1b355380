import type { InferredOptionTypes } from 'yargs'
import { requireUnitCount } from '../../../base/units/projects.ts'
import type { ProjectPlan } from '../../../core/compose/plan.ts'
import { planProject } from '../../../core/compose/project.ts'
import { keepAutoscaledReplicas, requireCanariesFit } from '../../../core/compose/replicas.ts'
import {
  byName,
  clusterOptionsOf,
  declaredServices,
  keptServices,
  rethrowInFile,
  servicesToPull,
  specOf,
  warningsInFile,
} from '../../../core/compose/deployment.ts'
import type { RevisionResponse } from '../../../node/api/projects/response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { encryptionWarnings } from '../network/encryption.ts'
import { openNode } from '../node-client.ts'
import { completes, repeatableText, wholeNumber } from '../options.ts'
import { flagWithoutEffect } from './flags.ts'
import { pullOptions, withImageOptions } from './image-options.ts'
import { logFormatOptions } from './logs.ts'
import { type PrepareOptions, prepareServices, requireFilesInside } from './prepare.ts'
import {
  type ProjectArguments,
  readProject,
  readState,
  requireValid,
  servicesPositional,
  withProjectOptions,
} from './project.ts'
import { exitCodeOf } from './ps.ts'
import { riskLines } from './risks.ts'
import { withReplicas } from './scale.ts'
import { checkStopTimeout, timeoutOption } from './stop-timeout.ts'
import { exitOptions, runUntilExit, waitsForExit } from './until-exit.ts'
import { finishDeployment, waitOptions } from './wait.ts'
import { withProgress } from '../transfer-progress.ts'
import type { HostRow } from '../../../node/api/network/hosts.ts'
import { nameInProject } from '../../../base/units/projects.ts'

export const uploadOptions = {
  build: {
    type: 'boolean',
    describe: 'Build images even if their files have not changed; --no-build never builds',
  },
  upload: {
    ...repeatableText('Upload this path even if it is large or outside the project'),
    ...completes('files'),
  },
  volume: {
    ...repeatableText('Mount an empty volume instead of this path, even if it contains files'),
    ...completes('files'),
  },
} as const

export const spreadOption = {
  spread: {
    type: 'boolean',
    describe:
      'Spread the services over the machines; --no-spread keeps them on one. The choice is remembered',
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
          describe: 'Also replace the containers of services that have not changed',
        },
        recreate: {
          type: 'boolean',
          default: true,
          describe: 'Replace the services that have changed; --no-recreate only starts them',
        },
        deps: {
          type: 'boolean',
          default: true,
          describe: "Also update the services' dependencies; --no-deps skips them",
        },
        scale: repeatableText('SERVICE=NUMBER: run this many containers of the service'),
        canary: wholeNumber(
          'Update only this many containers of each changed service. The next "up" updates the others',
        ),
        ...exitOptions,
        ...logFormatOptions,
        ...pullOptions,
        ...timeoutOption,
        menu: flagWithoutEffect,
        yes: { alias: 'y', ...flagWithoutEffect },
        ...spreadOption,
        ...uploadOptions,
        ...waitOptions,
      })
      .example([
        ['$0 compose up', 'In the directory with compose.yaml'],
        ['$0 compose -f base.yaml -f production.yaml up', ''],
      ])
      .epilogue(
        'Only services that have changed are restarted. This computer needs no Docker, and the cluster needs no registry for built images.',
      ),
  handler: async (args) => {
    if (args['force-recreate'] && !args.recreate)
      throw usageError('--force-recreate and --no-recreate exclude each other')
    // `always` concerns only this deployment, so it must not change the files.
    const planArgs = { ...args, pull: args.pull === 'always' ? undefined : args.pull }
    const { plan: whole, loaded, current, prepare } = await planForCluster(planArgs, args.services)
    const { node } = prepare
    const takesAll = args.deps || args.services.length === 0
    const chosen = {
      ...whole,
      services: whole.services.filter(({ name }) => takesAll || args.services.includes(name)),
    }
    const start = chosen.services.map(({ name }) => name)
    const isNew = (name: string): boolean => !current.services.some((each) => each.name === name)
    const plan = {
      ...whole,
      services: chosen.services.filter(({ name }) => args.recreate || isNew(name)),
    }
    const isAttached = waitsForExit(args, chosen)
    checkStopTimeout(args, current.services)
    // Check the options with placeholders first, so that a mistake fails before anything is uploaded, built or stored.
    const drafts = plan.services.map((service) => specOf(whole, service))
    const choice = {
      declared: declaredServices(loaded),
      removesOrphans: args['remove-orphans'] === true,
    }
    const { kept: others, orphans } = keptServices(plan, current.services, choice, drafts)
    args.environment.stderr(orphans.map(orphanWarning))
    servicesToDeploy(args, [...drafts, ...others], current)
    const restart = await servicesToRecreate({ ...args, isAttached }, plan, current)
    const prepared = await prepareServices(whole, prepare, plan.services)
    const services = servicesToDeploy(args, [...prepared, ...others], current)
    const canaries = args.canary !== undefined && { canary: args.canary }
    const pull = servicesToPull(plan, args.pull)
    const deployment = { services, start, restart, pull, basedOn: current.number, ...canaries }
    const response = await node
      .deployProject(plan.name, deployment)
      .catch((error: unknown) => rethrowInFile(plan, error))
    const warnings = warningsInFile(plan, response.warnings)
    const result = { project: plan.name, response: { ...response, warnings }, start }
    const ready = await (isAttached
      ? runUntilExit(args, chosen, result)
      : finishDeployment(args, node, result))
    // The machines set up encryption between them only when the first project is spread over several machines.
    const isKnown = !plan.isSpread || current.machines.some(({ overlay }) => overlay !== undefined)
    const { machines } = isKnown ? current : await node.listMachines().catch(() => current)
    if (plan.isSpread) args.environment.stderr(encryptionWarnings(machines))
    if (!ready) return
    const hasChanged = response.services.some(({ change }) => change !== 'none')
    if (hasChanged && machines.length > 1) args.environment.stderr(await riskLines(node, plan.name))
    args.environment.stderr(urlLines(plan.name, ready))
  },
})

const urlLines = (project: string, hosts: readonly HostRow[]): readonly string[] =>
  [...Map.groupBy(hosts, ({ host }) => host).values()].flatMap((routes) =>
    routes
      .flatMap((route) => route.services.map((service) => ({ ...route, service })))
      .map(({ service, url, certificate }, at) => {
        const line = `${nameInProject(project, service)}: ${url}`
        return at === 0 ? `${line} (${certificate.message})` : line
      }),
  )

const orphanWarning = (name: string): string =>
  `warning: the service ${name} is no longer in the file, and keeps running. To remove it: --remove-orphans`

/** The services whose containers are replaced even if they have not changed. */
async function servicesToRecreate(
  args: ProjectArguments & {
    readonly 'force-recreate': boolean | undefined
    readonly isAttached: boolean
  },
  plan: ProjectPlan,
  current: Omit<RevisionResponse, 'images'>,
): Promise<readonly string[]> {
  // A container that has completed would not run again, and its old exit code would be mistaken for the result.
  const rows =
    args.isAttached && current.number > 0 ? (await readState(openNode(args), plan.name)).units : []
  const isIdle = (name: string): boolean =>
    rows.some(
      (row) =>
        row.service === name && (row.desired !== 'launched' || exitCodeOf(row) !== undefined),
    )
  return plan.services.flatMap(({ name }) => (args['force-recreate'] || isIdle(name) ? name : []))
}

/** Applies the autoscalers and `--scale`, and checks `--canary`. Throws JGD_USAGE, JGD_NOT_FOUND and JGD_TOO_MANY. */
function servicesToDeploy(
  {
    scale = [],
    canary = Infinity,
  }: { readonly scale: string[] | undefined; readonly canary: number | undefined },
  services: RevisionResponse['services'],
  current: Omit<RevisionResponse, 'images'>,
): RevisionResponse['services'] {
  const sorted = services.toSorted(byName)
  const scaled = withReplicas(
    { ...current, services: keepAutoscaledReplicas(sorted, current) },
    scale,
  )
  requireUnitCount(scaled)
  for (const { name, file, replicas } of scaled) {
    const old = current.services.find((each) => each.name === name)
    if (old !== undefined && Number(replicas) > canary)
      requireCanariesFit(name, old.canary?.otherFile ?? old.file, file)
  }
  return scaled
}

/** Plans the services with these names, or all of them, and prints the warnings. Throws JGD_COMPOSE_INVALID. */
export async function planForCluster(
  args: ProjectArguments &
    InferredOptionTypes<typeof uploadOptions> & {
      readonly spread?: boolean | undefined
      readonly pull?: string | undefined
    },
  services: readonly string[],
) {
  const { environment, json } = args
  const node = openNode(args)
  const { loaded: written, files, report } = await readProject(args)
  if (report.errors.length > 0) requireValid(environment, report)
  environment.names.assumeProject(written.name)
  const current = await node.getProjectInputs(written.name)
  const loaded = withImageOptions(written, args, current.services)
  const planOptions = {
    ...clusterOptionsOf(current),
    ...(args.spread !== undefined && { spread: args.spread }),
    profiles: args.profile ?? [],
    volumePaths: args.volume ?? [],
    services,
  }
  const readPaths: string[] = []
  const read: typeof files.read = (path) => {
    readPaths.push(path)
    return files.read(path)
  }
  const plan = planProject({ ...loaded, computer: { ...files, read } }, planOptions, report)
  requireValid(environment, report)
  requireFilesInside([loaded.directory, ...(args.upload ?? [])], plan, readPaths, files)
  const prepare: PrepareOptions = {
    node,
    files,
    current,
    uploadPaths: args.upload ?? [],
    rebuilds: args.build === true,
    mayBuild: args.build !== false,
    withProgress: (chunks, bytes) => withProgress(args, chunks, bytes),
    progress: (line) => (json ? undefined : environment.stderr(`${line}\n`)),
  }
  return { plan, planOptions, loaded, current, prepare }
}
