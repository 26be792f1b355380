/** Runs command lines of `jangada` against the real API of a node over its real unix socket. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Test } from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { revision } from '../../../src/base/ids.ts'
import { placements, states, units } from '../../../src/core/records/keyspace.ts'
import type { UnitRecord } from '../../../src/core/records/schemas/unit.ts'
import { parseUnitName } from '../../../src/core/units/names.ts'
import * as config from '../../../src/daemon/config.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import { embeddedAsset } from '../../../src/platform/assets.ts'
import { userConfigFiles } from '../../../src/platform/files/config-files.ts'
import { createPrivateFile } from '../../../src/platform/files/file-tree.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { saveFiles } from '../../../src/platform/files/save-files.ts'
import type { Terminal } from '../../../src/ports/terminal.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import {
  crypto,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  putUnitState,
} from '../../node/api/fixture.ts'
import { serveOnSocket } from './listeners.ts'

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
  apiChanges: Partial<ApiContext> = {},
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
    const code = await runCli(typeof line === 'string' ? line.split(' ') : line, {
      ...testEnvironment(socket, files),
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
      ...changes,
    })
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
    certFile: undefined,
  },
  readVariable: () => undefined,
  absolutePath: (file) => (file.startsWith('/') ? file : `/home/user/${file}`),
  configFiles: userConfigFiles({ HOME: path.dirname(socketPath) }),
  openNode: openHttpClient,
  readFile: async (name) => files.get(name),
  readBytes: async (name) => (files.has(name) ? utf8(files.get(name)!) : undefined),
  readDocumentation: async (page) => fromUtf8(embeddedAsset(`docs/${page}.md`)),
  createFile: createPrivateFile,
  createKey: async (name) => {
    const key = await crypto.generateKey()
    return { privateKeyPem: key.privateKeyPem, csrPem: await crypto.createCsr(key, name) }
  },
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
  up: notAvailable,
  init: notAvailable,
  join: notAvailable,
  acceptHardware: async () => 'a'.repeat(32),
  importImage: notAvailable,
  openBinary: notAvailable,
  imageBuild: notAvailable,
  imagePack: notAvailable,
  offline: notAvailable,
})

/**
 * Simulates the leader and the agents: launched units are placed on n1 and run there immediately,
 * unless `outcome` says that a unit exits, fails, waits for a client, or fits no machine.
 */
export function simulateAgents(
  t: Test,
  node: Node,
  outcome: (name: string) => 'runs' | 'ends' | 'fails' | 'waits' | 'unplaced' = () => 'runs',
): void {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const place = ({ name, desired, hash }: UnitRecord): void => {
    const parsed = parseUnitName(name)
    const isTemplate = !parsed.ok || parsed.name.kind === 'template'
    if (isTemplate || outcome(name) === 'unplaced') return
    if (desired === 'inactive') {
      removePlacement(name)
      return
    }
    node.store.put(placement(name, ids.n1, { desired, hash }))
    const stateAfterStart =
      outcome(name) === 'fails'
        ? ({ active: 'failed', sub: 'failed', message: 'exit code 1' } as const)
        : outcome(name) === 'waits'
          ? ({ active: 'activating', sub: 'waiting-for-client' } as const)
          : ({ active: 'active', sub: 'running' } as const)
    const isStarted = desired === 'launched' && outcome(name) !== 'ends'
    const ended = { active: 'inactive', sub: 'dead' } as const
    // A `loaded` unit (placed, but not started) has no container. A unit that has exited keeps its container.
    const stateWhenStopped = desired === 'loaded' ? { ...ended, containerId: '' } : ended
    node.store.put(
      putUnitState(node, name, ids.n1, {
        ...(isStarted ? stateAfterStart : stateWhenStopped),
        hash,
      }),
    )
  }
  const removePlacement = (name: string): void =>
    node.store.put(
      { kind: 'delete', key: placements.key(ids.n1, name) },
      { kind: 'delete', key: states.key(ids.n1, name) },
    )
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
