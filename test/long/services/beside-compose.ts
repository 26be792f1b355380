/**
 * `npm run test:long -- beside-compose` starts each project with Docker Compose
 * and then with Jangada, on one engine, and compares what the containers see. It fails if they differ silently: without
 * a warning or a refusal, and without being intended. With an argument DIR, the projects are other people's files.
 *
 * `--only REGEX`, `--skip N` and `--most N` choose projects. `--services N` leaves out larger files of other people, and
 * `--jobs N` projects run at once.
 */
import { mkdir, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { parseArgs } from 'node:util'
import t from 'tap'
import { jangadaPath } from '../../../rack/cluster.ts'
import { orUndefined, until } from '../../../rack/until.ts'
import type { Reference } from '../../corpus/compose-reference.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { dockerComposePath } from '../../support/docker-compose.ts'
import { describeDifference, differencesOf, verdictOf } from '../machines/compose-differences.ts'
import { keyProjects } from '../machines/compose-keys.ts'
import {
  host,
  prepareEngine,
  probeProject,
  runningContainers,
  workDirectory,
} from '../machines/compose-probe.ts'
import {
  cases,
  foreignProjects,
  type Project,
  registryPort,
  stubsOf,
} from '../machines/compose-projects.ts'

t.setTimeout(0)
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', default: '' },
    skip: { type: 'string', default: '0' },
    most: { type: 'string', default: 'Infinity' },
    services: { type: 'string', default: '8' },
    jobs: { type: 'string', default: '2' },
  },
})

const dockerCompose = await dockerComposePath()
const jangada = [jangadaPath, 'compose']

const rack = await startRack(t, { hosts: 1, cluster: {} })
await prepareEngine(rack)
const registry = path.join(import.meta.dirname, '../../support/registry.ts')
await rack.startService(host, 'registry', [process.execPath, registry, String(registryPort)])
const hostRoot = `/proc/${await rack.initPid(host)}/root`
let startCount = 0
const counts = new Map<string, number>()
const count = (what: string, more = 1): unknown => counts.set(what, (counts.get(what) ?? 0) + more)
const failed: string[] = []
const print = (text: string): unknown => process.stderr.write(`${text}\n`)

/** Writes the project's files anew, because Docker Compose creates missing paths. */
async function writeFiles(root: string, { files = {}, script, foreign }: Project): Promise<void> {
  const directory = `${root}/project`
  if (foreign !== undefined) {
    // A copy would take long. Changes stay on the host, which sees this computer through an overlay.
    const mount = 'mkdir -p "$1"; mountpoint -q "$1" || mount --bind "$0" "$1"'
    await rack.sh(host, ['sh', '-ec', mount, path.resolve(foreign.repository), directory])
    return
  }
  await rm(hostRoot + root, { recursive: true, force: true })
  for (const [name, text] of Object.entries(files)) {
    const file = path.join(hostRoot, directory, name)
    await mkdir(name.endsWith('/') ? file : path.dirname(file), { recursive: true })
    if (!name.endsWith('/')) await writeFile(file, text)
  }
  if (script !== undefined) await rack.sh(host, ['sh', '-ec', `cd ${directory}; ${script}`])
}

/** The last project that has asked for each port or name of the engine. */
const claims = new Map<string, Promise<unknown>>()

/** Runs `work` when no other project uses the same ports, names or subnets. */
function exclusively<T>(reference: Reference, work: () => Promise<T>): Promise<T> {
  const { services, networks = {}, volumes = {} } = reference
  const names = [
    ...Object.values(services).flatMap(({ ports = [], container_name: name = [] }) =>
      ports.flatMap(({ published = [] }) => published).concat(name),
    ),
    ...Object.values(networks).map(({ name, ipam }) => (ipam?.config ? 'subnets' : name)),
    ...Object.values(volumes).map(({ name }) => name),
  ]
  const result = Promise.allSettled(names.flatMap((name) => claims.get(name) ?? [])).then(work)
  for (const name of names) claims.set(name, result)
  return result
}

interface Outcome {
  readonly kind: string
  /** The end of the output that explains it. */
  readonly output?: string
  readonly silent?: readonly string[]
}

async function compare(project: Project, name: string): Promise<Outcome> {
  const root = `${workDirectory}/${name}`
  const file = path.join(root, 'project', project.foreign?.file ?? 'compose.yaml')
  const directory = path.dirname(file)
  const shell = ['-C', directory, `PWD=${directory}`, `HOME=${root}/home`, 'SHELL_VALUE=shell']
  const options = ['-p', name, ...(project.foreign ? ['-f', file] : [])]
  const run = (program: readonly string[], ...words: string[]) =>
    rack.exec(host, ['env', ...shell, ...program, ...options, ...words], { timeoutMs: 600_000 })
  await writeFiles(root, project)
  const config = await run([dockerCompose], 'config', '--format', 'json')
  if (config.code !== 0) return { kind: 'refused by Docker Compose', output: config.stderr }
  const reference = { services: {}, ...(JSON.parse(config.stdout) as Partial<Reference>) }
  if (project.foreign !== undefined) {
    const { length } = Object.keys(reference.services)
    if (length === 0 || length > Number(values.services)) return { kind: 'too large, or empty' }
    await writeFile(`${hostRoot}${root}.yaml`, stubsOf(reference))
    options.push('-f', `${root}.yaml`)
  }
  const { networks = {}, volumes = {} } = reference
  return exclusively(reference, async () => {
    for (const [kind, all] of Object.entries({ network: networks, volume: volumes })) {
      for (const each of Object.values(all))
        if (each.external) await rack.exec(host, ['docker', kind, 'create', each.name])
    }
    const started = await run([dockerCompose], 'up', '--detach')
    const expected = started.code === 0 ? await probeProject(rack, name, reference) : undefined
    await run([dockerCompose], 'down', '--volumes', '--timeout', '0')
    if (!expected?.size) return { kind: 'not started by Docker Compose', output: started.stderr }

    await writeFiles(root, project)
    const up = await run(jangada, 'up', '--no-wait', '--no-spread', '--upload', root)
    if (up.code !== 0) return { kind: 'refused by Jangada', output: up.stderr }
    const state = (await waitForContainers(name, expected.size))
      ? ''
      : (await run(jangada, 'ps')).stdout
    const differences = differencesOf(expected, await probeProject(rack, name, reference))
    await run(jangada, 'down', '--timeout', '0')
    await rack.exec(host, [
      'docker',
      'network',
      'rm',
      ...Object.values(networks).map((each) => each.name),
    ])
    const verdicts = Map.groupBy(differences, (each) => verdictOf(each, up.stderr))
    for (const verdict of verdicts.keys()) count(`projects with a difference: ${verdict}`)
    count('containers compared', expected.size)
    const warnings = up.stderr.replaceAll(/^(?!warning:).*/gm, '')
    const silent = (verdicts.get('silent') ?? []).map(describeDifference)
    return { kind: 'compared', silent, output: silent.length > 0 ? state + warnings : '' }
  })
}

function waitForContainers(project: string, total: number): Promise<true | undefined> {
  const wait = { what: 'all containers run', timeoutMs: 60_000 + 30_000 * total, pollMs: 2000 }
  const areRunning = async () => (await runningContainers(rack, project)).length >= total
  return orUndefined(until(rack.clock, wait, async () => (await areRunning()) || undefined))
}

async function check(project: Project): Promise<void> {
  startCount += 1
  const { kind, output = '', silent = [] } = await compare(project, `p${startCount}`)
  if (kind !== 'compared' && project.halves !== undefined) {
    for (const half of project.halves) await check(half)
    return
  }
  count(`projects ${kind}`)
  const isGood = silent.length === 0 && (kind === 'compared' || project.foreign !== undefined)
  const lines = [...silent, ...output.split('\n').filter(Boolean).slice(-8)]
  print([`${isGood ? 'ok' : 'FAILED'}: ${kind}: ${project.name}`, ...lines].join('\n  '))
  if (!isGood) failed.push(project.name)
}

const [corpus] = positionals
const projects = (corpus === undefined ? [...cases, ...keyProjects()] : foreignProjects(corpus))
  .filter(({ name }) => new RegExp(values.only).test(name))
  .slice(Number(values.skip), Number(values.skip) + Number(values.most))
  .values()
const workers = Array.from({ length: Number(values.jobs) }, async () => {
  for (const project of projects) await check(project)
})
await Promise.all(workers)
for (const [what, total] of counts) print(`${total} ${what}`)
t.same(failed, [], 'no project differs silently')
