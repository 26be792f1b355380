/**
 * Runs a transcript against a simulated cluster of the machines m1, m2 and m3. The working directory is called `shop`.
 *
 * | line | what it does |
 * |---|---|
 * | `$ jangada …` | runs the real command. Prints both of its outputs, and the exit code unless it is 0 |
 * | `> file NAME` | creates a file from the lines below it that begin with `|` |
 * | `> edit NAME OLD NEW` | replaces text in a file. `\n` in NEW is a new line |
 * | `> wait [SECONDS]` | lets time pass; by default until no service is progressing |
 * | `> crash MACHINE`, `> boot MACHINE` | cuts a machine's power, or starts it again |
 * | `> kill UNIT` | kills the containers of a unit |
 * | `> remove-volume NAME` | deletes a volume from the engines |
 * | `> containers` | prints what the engines run, with the label `version`. `new`: not there the last time |
 * | `> requests` | prints the requests of the last command |
 *
 * The output does not depend on the timing of the simulation: a command that has changed something gets its next response
 * only when the services have settled, and times and random ids are masked.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Test } from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import type { ServiceRow } from '../../../src/node/api/services/response-schemas.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import type { LineRunner } from '../../support/testdata.ts'
import { testEnvironment } from './fixture.ts'
import { simulatedEnvironment } from './simulated-environment.ts'

const settleMsMax = 60_000
const stepMs = 500

export async function startTranscript(t: Test): Promise<LineRunner> {
  const shape = { machines: 3, voters: 3 } as const
  const cluster = new SimulatedCluster({ seed: 3, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const transcript = new Transcript(cluster, path.join(t.testdir({ shop: {} }), 'shop'))
  return (line) => transcript.run(line)
}

class Transcript {
  readonly #cluster: SimulatedCluster
  readonly #directory: string
  /** The file to which `|` adds a line. */
  #file = ''
  #requests: string[] = []
  #seenContainers = new Set<string>()

  constructor(cluster: SimulatedCluster, directory: string) {
    this.#cluster = cluster
    this.#directory = directory
  }

  async run(line: string): Promise<readonly string[]> {
    const [mark, verb, ...words] = Array.from(
      line.matchAll(/'([^']*)'|\S+/g),
      ([word, quoted]) => quoted ?? word,
    )
    if (mark === '$' && verb === 'jangada') return this.#jangada(words)
    if (mark === '>') return (await this.#directive(verb, words)) ?? []
    if (mark === '|') appendFileSync(this.#file, `${line.slice(2)}\n`)
    else if (mark !== undefined && mark !== '#') throw new Error(`unknown line: ${line}`)
    return []
  }

  async #directive(
    verb: string | undefined,
    [name = '', old = '', replacement = '']: readonly string[],
  ): Promise<readonly string[] | void> {
    const cluster = this.#cluster
    const file = path.join(this.#directory, name)
    const machine = () => cluster.machines.find(({ spec }) => spec.name === name)!
    switch (verb) {
      case 'file':
        this.#file = file
        mkdirSync(path.dirname(file), { recursive: true })
        return writeFileSync(file, '')
      case 'edit': {
        const text = readFileSync(file, 'utf8')
        if (!text.includes(old)) throw new Error(`${name} does not contain ${old}`)
        return writeFileSync(file, text.replaceAll(old, replacement.replaceAll('\\n', '\n')))
      }
      case 'wait':
        return name === '' ? this.#settle() : cluster.runFor(Number(name) * 1000)
      case 'crash':
        return machine().losePower()
      case 'boot':
        return machine().restorePower()
      case 'kill':
        for (const { unit, engine, id } of this.#running())
          if (unit === name) engine.killContainer(id)
        return undefined
      case 'remove-volume':
        return cluster.machines.forEach(({ engine }) => engine.removeVolume(name))
      case 'containers':
        return this.#containers()
      case 'requests':
        return this.#requests
      default:
        throw new Error(`unknown directive: ${verb}`)
    }
  }

  async #jangada(words: readonly string[]): Promise<readonly string[]> {
    const directory = this.#directory
    const simulated = simulatedEnvironment(this.#cluster)
    let text = ''
    let hasChanged = false
    const print = (more: string) => {
      text += more
    }
    const printBytes = async (bytes: Uint8Array) => print(fromUtf8(bytes))
    const readBytes = async (name: string) => {
      const file = path.resolve(directory, name)
      return existsSync(file) ? readFileSync(file) : undefined
    }
    const openNode: CliEnvironment['openNode'] = (target) => ({
      request: async (sent) => {
        if (hasChanged && sent.method === 'GET') await this.#settle()
        hasChanged = sent.method !== 'GET'
        this.#requests.push(`${sent.method} ${sent.path.replace(/\?.*/, '')}`)
        return simulated.openNode!(target).request(sent)
      },
    })
    this.#requests = []
    const code = await runCli(words, {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulated,
      wallMs: () => this.#cluster.machines[0]!.wallMs,
      stdout: print,
      stderr: print,
      stdoutBytes: printBytes,
      stderrBytes: printBytes,
      openNode,
      readBytes,
      readFile: async (name) => (await readBytes(name))?.toString(),
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
    })
    const lines = text === '' ? [] : this.#masked(text).replace(/\n$/, '').split('\n')
    return code === 0 ? lines : [...lines, `[exit code ${code}]`]
  }

  /** Two calm steps in a row, because a failure may be followed by an automatic rollback. */
  async #settle(): Promise<void> {
    for (let ms = 0, calmSteps = 0; calmSteps < 2 && ms < settleMsMax; ms += stepMs) {
      await this.#cluster.runFor(stepMs)
      const { services } = await request<{ services: ServiceRow[] }>(
        this.#cluster,
        'GET',
        '/v1/services',
      )
      calmSteps = services.some(({ phase }) => phase === 'progressing') ? 0 : calmSteps + 1
    }
  }

  #running() {
    return this.#cluster.machines.flatMap(({ engine }) =>
      engine.running.map((each) => ({ ...each, engine, unit: readLabels(each.labels)?.unit })),
    )
  }

  #containers(): readonly string[] {
    const running = this.#running()
    const seen = this.#seenContainers
    this.#seenContainers = new Set(running.map(({ id }) => id))
    const lines = running.map(({ unit, labels, health, id }) =>
      [unit, labels['version'], health?.status, seen.has(id) ? '' : 'new']
        .filter(Boolean)
        .join(' '),
    )
    return lines.length === 0 ? ['none'] : lines.toSorted()
  }

  #masked(text: string): string {
    return realigned(
      text
        .replaceAll(this.#directory, '/shop')
        // These parts of `status` depend on the timing.
        .replaceAll(
          /^(?:cluster|node|leader|voters|what if|store|revision) {2}.*\n|\nrecent events:\n[^]*/gm,
          '',
        )
        .replaceAll(/\bleader m\d/g, 'leader mN')
        .replaceAll(/\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d+)?)?Z?/g, 'TIME')
        .replaceAll(/\d{8}T\d{6}Z/g, 'TIME')
        .replaceAll(/(?<=TIME \S+, in )[\w ]+/g, 'SPAN')
        .replaceAll(/\b\d\w*(?: (?:ms|s|min))? ago\b/g, 'AGE ago')
        .replaceAll(/\b\d+(?:\.\d+)? (?:ms|s|min|seconds?|minutes?)\b/g, 'N s')
        .replaceAll(/\b\d+s old\b/g, 'Ns old')
        .replaceAll(/\b[\da-f]{7,}\b/g, 'ID'),
    )
  }
}

/** Aligns the columns of each table again, because masking changes the widths of cells. */
const realigned = (text: string): string =>
  text.replaceAll(/(?:^\S.* {2}.*\n)+/gm, (table) => {
    const rows = table
      .trimEnd()
      .split('\n')
      .map((row) => row.split(/ {2,}/))
    const widthOf = (column: number) => Math.max(...rows.map((row) => row[column]?.length ?? 0))
    const lineOf = (row: readonly string[]) => row.map((cell, at) => cell.padEnd(widthOf(at)))
    return rows.map((row) => `${lineOf(row).join('  ')}\n`).join('')
  })
