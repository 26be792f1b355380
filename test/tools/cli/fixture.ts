/** Runs command lines of `jangada` against the real API of a node over its real unix socket. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Test } from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { revision } from '../../../src/base/ids.ts'
import { placements, states, units } from '../../../src/core/records/keyspace.ts'
import type { StoredUnit, UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import { parseUnitName } from '../../../src/core/units/names.ts'
import * as config from '../../../src/daemon/config.ts'
import { embeddedAsset } from '../../../src/platform/assets.ts'
import { userConfigFiles } from '../../../src/platform/files/config-files.ts'
import { createPrivateFile } from '../../../src/platform/files/file-tree.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { saveFiles } from '../../../src/platform/files/save-files.ts'
import type { Terminal } from '../../../src/ports/terminal.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import {
  ids,
  machine,
  makeNode,
  type Node,
  type NodeChanges,
  placement,
  putUnitState,
} from '../../node/api/fixture.ts'
import { runs } from '../../support/unit-state.ts'
import { serveOnSocket } from './listeners.ts'
import { type PassTime, startRolloutController } from './rollout-controller.ts'

/** The nodes for which `simulateAgents` was called. */
const controllers = new WeakMap<Node, PassTime>()

/** Lets time pass for the rollout controller of `simulateAgents`. Each pause of a command does this too. */
export const passTime = async (node: Node, ms: number): Promise<void> => controllers.get(node)?.(ms)

export interface CommandResult {
  readonly code: number
  readonly out: string
  readonly err: string
}

export interface TestCluster {
  readonly node: Node
  /** The node's socket. Its directory is also the home directory of the commands. */
  readonly socket: string
  /** The files that commands can read, by path. */
  readonly files: Map<string, string>
  /** Runs a command line. `changes` replaces parts of the environment. */
  readonly jangada: (
    line: readonly string[] | string,
    changes?: Partial<CliEnvironment>,
  ) => Promise<CommandResult>
}

/** A cluster of the machines n1 and n2. Commands talk to n1. */
export async function makeTestCluster(
  t: Test,
  apiChanges: NodeChanges = {},
  clusterName?: string,
): Promise<TestCluster> {
  const node = await makeNode(apiChanges, clusterName)
  node.store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2', { metadata: { disk: 'ssd' } }))
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-cli-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const socket = path.join(directory, 's.sock')
  await serveOnSocket(t, node.api, socket)
  const files = new Map<string, string>()
  const jangada: TestCluster['jangada'] = async (line, changes = {}) => {
    let out = ''
    let err = ''
    const environment = { ...testEnvironment(socket, files), ...changes }
    const code = await runCli(typeof line === 'string' ? line.split(' ') : line, {
      stdout: (text) => {
        out += text
      },
      stdoutBytes: async (bytes) => {
        out += fromUtf8(bytes)
      },
      stderr: (text) => {
        err += text
      },
      stderrBytes: async (bytes) => {
        err += fromUtf8(bytes)
      },
      ...environment,
      sleep: async (ms, options) => {
        await passTime(node, ms)
        await environment.sleep(ms, options)
      },
    })
    await passTime(node, 0)
    return { code, out, err }
  }
  return { node, socket, files, jangada }
}

/** Standard input from a pipe, or what a user types at a terminal. */
export const pipedTerminal = (
  text: string,
  { isInputTty = false }: { readonly isInputTty?: boolean } = {},
): Terminal => {
  const bytes = Buffer.from(text)
  let at = 0
  return {
    isInputTty,
    async *read() {
      while (at < bytes.length) yield bytes.subarray(at, ++at)
    },
    makeRaw: () => () => undefined,
    size: () => ({ rows: 24, columns: 80 }),
    onResize: () => () => undefined,
  }
}

const notAvailable = (): never => {
  throw new Error('the test environment does not provide this')
}

export const testEnvironment = (
  socketPath: string,
  files: ReadonlyMap<string, string>,
): Omit<CliEnvironment, 'stdout' | 'stderr' | 'stdoutBytes' | 'stderrBytes'> => ({
  version: '0.1.0',
  isOutputTty: false,
  isErrorTty: false,
  colourVariables: {},
  terminal: pipedTerminal(''),
  defaults: {
    stateDirectory: config.defaultStateDirectory,
    socketPath,
    dockerSocket: config.defaultDockerSocket,
    ports: config.defaultPorts,
    endpoint: undefined,
    token: undefined,
    tokenFile: undefined,
  },
  readVariable: () => undefined,
  absolutePath: (file) => (file.startsWith('/') ? file : `/home/user/${file}`),
  configFiles: userConfigFiles({ HOME: path.dirname(socketPath) }),
  openNode: openHttpClient,
  readFile: async (name) => files.get(name),
  readBytes: async (name) => (files.has(name) ? utf8(files.get(name)!) : undefined),
  readDocumentation: async (file) => fromUtf8(embeddedAsset(file)),
  createFile: createPrivateFile,
  openFile: notAvailable,
  saveFiles,
  projectFiles: notAvailable,
  readImageManifest: async () => undefined,
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  sleep: () => new Promise((resolve) => setImmediate(resolve)),
  timeout: (ms) => AbortSignal.timeout(ms),
  signal: new AbortController().signal,
  whenOutputCloses: () => undefined,
  isOutputLost: () => false,
  up: notAvailable,
  init: notAvailable,
  join: notAvailable,
  checkMachine: async () => ({ isInCluster: false, findings: [] }),
  readServiceLog: async () => [],
  startService: async () => false,
  acceptHardware: async () => 'a'.repeat(32),
  importImage: notAvailable,
  digestOfFile: notAvailable,
  imageBuild: notAvailable,
  imagePack: notAvailable,
  offline: notAvailable,
})

type Outcome = 'runs' | 'ends' | 'fails' | 'waits' | 'unplaced'

/** A `loaded` unit (placed, but not started) has no container. A unit that has exited keeps its container. */
function stateOf({ desired, hold }: StoredUnit, outcome: Outcome): Partial<UnitStateRecord> {
  if (desired === 'loaded') return { run: runs.none, containerId: '' }
  if (hold !== undefined)
    return {
      run: { ...runs.waiting, ...(hold.awaited && { awaited: hold.awaited }) },
      message: hold.message,
      containerId: '',
    }
  if (outcome === 'ends') return { run: runs.completed }
  if (outcome === 'fails') return { run: runs.failed, message: 'exit code 1' }
  if (outcome === 'waits') return { run: runs.waitingForClient }
  return { run: runs.running }
}

/**
 * Starts the real rollout controller, and simulates the scheduler and the agents: launched units are placed on n1 and
 * run there immediately, unless `outcome` says that a unit exits, fails, waits for a client, or fits no machine.
 */
export function simulateAgents(
  t: Test,
  node: Node,
  outcome: (name: string) => Outcome = () => 'runs',
): void {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  controllers.set(node, startRolloutController(node, stop.signal))
  /** By unit: what its placement asks for. An agent ignores the other fields of a unit, such as its turn. */
  const requests = new Map<string, string>()
  const place = (unit: StoredUnit): void => {
    const { name, desired, hash, hold } = unit
    const request = `${desired} ${hash} ${hold?.message}`
    if (requests.get(name) === request) return
    const parsed = parseUnitName(name)
    const isTemplate = !parsed.ok || parsed.name.kind === 'template'
    if (isTemplate || outcome(name) === 'unplaced') return
    if (desired === 'inactive') {
      removePlacement(name)
      return
    }
    requests.set(name, request)
    node.store.put(placement(name, ids.n1, { desired, hash }))
    const state = stateOf(unit, outcome(name))
    node.store.put(putUnitState(node, name, ids.n1, { ...state, hash }))
  }
  const removePlacement = (name: string): void => {
    requests.delete(name)
    node.store.put(
      { kind: 'delete', key: placements.key(ids.n1, name) },
      { kind: 'delete', key: states.key(ids.n1, name) },
    )
  }
  const watchUnits = async (): Promise<void> => {
    const from = { ...units.range, fromRevision: revision(node.store.store.revision + 1) }
    for await (const batch of node.store.watch(from, stop.signal)) {
      for (const event of batch.events) {
        if (event.kind === 'delete') removePlacement(event.key.slice(units.prefix.length))
        else {
          const record = units.read(event.item)
          if (record !== undefined) place(record.value)
        }
      }
    }
  }
  void watchUnits()
}
