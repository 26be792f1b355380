/**
 * Plans public Compose files as `jangada compose up` would, and counts the reasons for refusals. `DIR/files.txt` lists
 * the files, and each path starts with the file's repository. In the percentages, all repositories have equal weight.
 *
 * With `JANGADA_COMPOSE` set to the binary of Docker Compose, files that Compose itself refuses are skipped. For the
 * remaining files, the image, command, variables, labels and health check of each container are compared with
 * the output of Docker Compose.
 */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { fromUtf8 } from '../../src/base/encoding/bytes.ts'
import type { MachineId } from '../../src/base/ids.ts'
import { loadProject } from '../../src/core/compose/load.ts'
import type { ProjectPlan, ServicePlan } from '../../src/core/compose/plan.ts'
import { planProject } from '../../src/core/compose/project.ts'
import { placeholders, unitFileOf } from '../../src/core/compose/unit-file.ts'
import { Report } from '../../src/core/compose/values.ts'
import { containerFor } from '../../src/core/units/container.ts'
import { parseEnvironmentFile } from '../../src/core/units/syntax/environment.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { projectFiles } from '../../src/platform/files/project-files.ts'
import {
  isComplete,
  project,
  referenceOf,
  type ReferenceService,
  variables,
} from './compose-reference.ts'

interface Outcome {
  readonly file: string
  readonly errors: readonly string[]
  /** True if the file asks for several machines or for start-first updates, but the plan does not provide that. */
  readonly isConfined: boolean
  readonly differences: readonly string[]
  /** See `isComplete`. True if Docker Compose was not asked. */
  readonly isComplete: boolean
}

function differencesOf(
  plan: ProjectPlan,
  service: ServicePlan,
  expected: ReferenceService = {},
): string[] {
  const parsed = parseContainerUnit(
    `${project}-${service.name}@1.service`,
    unitFileOf(plan, service, placeholders),
  )
  const facts = {
    machineId: '{{.Node.ID}}' as MachineId,
    hostname: '{{.Node.Hostname}}',
    address: '',
    files: new Map(),
  }
  const result = parsed.ok ? containerFor(parsed.spec, facts) : undefined
  if (result?.kind !== 'ready') return []
  const { Image, Entrypoint = [], Cmd = [], Env = [], Labels = {}, Healthcheck } = result.container
  const fromFiles = service.secrets.filter(({ options }) => options === 'type=env-file')
  const ownVariables = [
    ...fromFiles.flatMap(({ value }) =>
      parseEnvironmentFile(fromUtf8(value)).map((pair) => pair.join('=')),
    ),
    ...Env,
  ]
  const expectedVariables = Object.entries(expected.environment ?? {}).flatMap(([name, value]) =>
    value === null ? [] : `${name}=${value}`,
  )
  const pairs = {
    image: typeof service.image === 'string' ? [Image, expected.image] : [],
    command: [
      [...Entrypoint.filter(Boolean), ...Cmd],
      [...(expected.entrypoint ?? []).filter(Boolean), ...(expected.command ?? [])],
    ],
    environment: [
      ownVariables.filter((each) => !expectedVariables.includes(each)),
      expectedVariables.filter((each) => !ownVariables.includes(each)),
    ],
    labels: [
      [],
      Object.entries(expected.labels ?? {}).filter(([name, value]) => Labels[name] !== value),
    ],
    healthcheck: [
      Healthcheck?.Test,
      expected.healthcheck?.disable ? ['NONE'] : expected.healthcheck?.test,
    ],
  }
  return Object.entries(pairs)
    .filter(([, [own, other]]) => !isDeepStrictEqual(own, other))
    .map(([key, values]) => `${service.name}.${key}: ${JSON.stringify(values).slice(0, 300)}`)
}

function outcomeOf(
  directory: string,
  file: string,
  program: string | undefined,
): Outcome | undefined {
  const absolute = path.resolve(directory, file)
  const reference = program === undefined ? undefined : referenceOf(program, absolute)
  if (program !== undefined && reference === undefined) return undefined
  const report = new Report()
  const computer = {
    ...projectFiles(path.dirname(absolute)),
    variables,
    homeDirectory: variables.HOME,
  }
  const loaded = loadProject(
    { files: [absolute], envFiles: [], projectName: project },
    computer,
    report,
  )
  const options = {
    profiles: [],
    services: [],
    volumePaths: [],
    existingVolumes: new Set<string>(),
  }
  const plan =
    loaded && report.errors.length === 0 ? planProject(loaded, options, report) : undefined
  const errors = report.errors.map(({ reason }) => reason)
  // Skip a file with an invalid image name: `docker compose config` accepts it, but no engine does.
  if (
    reference !== undefined &&
    errors.some((reason) => reason.includes('not the name of an image'))
  )
    return undefined
  const isComparable = plan !== undefined && reference !== undefined && errors.length === 0
  return {
    file,
    errors,
    isComplete: reference === undefined || isComplete(reference),
    isConfined: report.warnings.some(({ reason }) =>
      /project runs on one machine|replicas run on the same|do not connect machines|update_config\.order|update a global/.test(
        reason,
      ),
    ),
    differences: isComparable
      ? plan.services.flatMap((each) => differencesOf(plan, each, reference.services[each.name]))
      : [],
  }
}

/** Strips file-specific names and numbers from a reason, so that reasons can be grouped. */
const kindOf = (reason: string): string =>
  reason
    .replace(/^(services|networks|volumes|secrets|configs)\.[^.:]+/, '$1.*')
    .replaceAll(/"[^"]*"|\S*\/\S+|\b[A-Z_]{4,}\b|\d+/g, '…')

export function readComposeCorpus(directory: string, program?: string): readonly Outcome[] {
  const files = readFileSync(path.join(directory, 'files.txt'), 'utf8').split('\n').filter(Boolean)
  return files.flatMap((file) => outcomeOf(directory, file, program) ?? [])
}

/** Chooses the same accepted files each time, by the hashes of their paths. */
export function sampleOf(outcomes: readonly Outcome[], count: number): readonly string[] {
  return outcomes
    .flatMap(({ file, errors }) => (errors.length === 0 ? file : []))
    .toSorted((a, b) => hash('sha256', a).localeCompare(hash('sha256', b)))
    .slice(0, count)
}

export function composeReport(outcomes: readonly Outcome[], isListed: boolean): string {
  const repositoriesOf = (some: readonly Outcome[]) => [
    ...Map.groupBy(some, ({ file }) => file.split('/')[0]).values(),
  ]
  const complete = outcomes.filter((each) => each.isComplete)
  const share = (isCounted: (outcome: Outcome) => boolean, some = outcomes): string => {
    const repositories = repositoriesOf(some)
    const sum = repositories.reduce(
      (total, all) => total + all.filter(isCounted).length / all.length,
      0,
    )
    return `${((100 * sum) / repositories.length).toFixed(1).padStart(5)} %  ${String(some.filter(isCounted).length).padStart(4)}`
  }
  const kinds = new Set(outcomes.flatMap(({ errors }) => errors.map(kindOf)))
  const details = outcomes.flatMap(({ file, errors, differences }) =>
    [...errors, ...differences].map((text) => `${file}: ${text}`),
  )
  return [
    ...(isListed ? details : []),
    ...[...kinds]
      .map((kind) => `${share(({ errors }) => errors.map(kindOf).includes(kind))}  ${kind}`)
      .toSorted()
      .toReversed(),
    `${outcomes.length} files, from ${repositoriesOf(outcomes).length} repositories`,
    `${share(({ errors }) => errors.length === 0)}  are accepted`,
    `${share(({ errors, isConfined }) => errors.length === 0 && !isConfined)}  are accepted, and get the machines and the update order that they ask for`,
    `${share(({ differences }) => differences.length > 0)}  differ from Docker Compose`,
    `${complete.length} files are complete, from ${repositoriesOf(complete).length} repositories`,
    `${share(({ errors }) => errors.length === 0, complete)}  of them are accepted`,
    '',
  ].join('\n')
}
