/**
 * The load generator: `node generator.ts REQUEST`, with a `GeneratorRequest` as JSON. It prints a `GeneratorReport`
 * as JSON. Jangada and etcd get the same requests, except that only Jangada may get a token.
 */
import { spawn } from 'node:child_process'
import { on } from 'node:events'
import type { Socket } from 'node:net'
import { SeededRandom } from '../../support/random.ts'
import type { Connection, Operation } from '../consensus/connection.ts'
import { GrpcConnection, openGrpc } from '../consensus/grpc-connection.ts'
import { load, type LoadResult } from '../consensus/load.ts'
import { valueBytes } from '../consensus/load-request.ts'

export interface GeneratorRequest {
  /** For each member: its address (with TLS), or a command prefix that runs a program on its host (without TLS). */
  readonly members: readonly (string | readonly string[])[]
  readonly token?: string
  readonly clients: number
  readonly seconds: number
  /** The number of different keys. */
  readonly keyCount: number
}

export type GeneratorReport = Readonly<Record<'put' | 'read', LoadResult>>

const port = 2379
/** Each key is written or read this many times before a measurement, so that V8 has compiled the code. */
const warmUpRounds = 3
const keyOf = (number: number): string => `bench-${String(number).padStart(5, '0')}`

/**
 * Only a process on the member's host can connect to its loopback address. So a child process connects there, passes
 * the sockets to this process, and exits.
 */
async function openLocally(inside: readonly string[], count: number): Promise<Connection[]> {
  const script = `for (let at = 0; at < ${count}; at += 1) {
    const socket = require('node:net').connect(${port}, '127.0.0.1', () => process.send('', socket))
  }`
  const [program, ...args] = [...inside, process.execPath, '-e', script]
  const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
  const connections: Connection[] = []
  for await (const [, socket] of on(child, 'message', { close: ['exit'] })) {
    connections.push(new GrpcConnection((socket as Socket).setNoDelay(true), 'http'))
    if (connections.length === count) return connections
  }
  throw new Error('cannot connect to the loopback address of a member')
}

/** Puts `value` to all keys, or reads all keys if `value` is undefined. */
async function warmUp(
  connections: readonly Connection[],
  keyCount: number,
  value: string | undefined,
): Promise<void> {
  let sent = 0
  const client = async (connection: Connection): Promise<void> => {
    while (sent < warmUpRounds * keyCount) {
      sent += 1
      const key = keyOf(sent % keyCount)
      if (!(await connection.request({ keys: [key], value }))) throw new Error(`${key} was refused`)
    }
  }
  await Promise.all(connections.map(client))
}

async function run({
  members,
  token,
  clients,
  seconds,
  keyCount,
}: GeneratorRequest): Promise<GeneratorReport> {
  // Each client has a connection of its own.
  const byMember = members.map((member, at) => {
    const length = Math.floor((clients + at) / members.length)
    if (typeof member !== 'string') return openLocally(member, length)
    const open = (): Promise<Connection> => openGrpc({ kind: 'tls', host: member, port }, token)
    return Promise.all(Array.from({ length }, open))
  })
  const connections = (await Promise.all(byMember)).flat()
  const value = 'v'.repeat(valueBytes)
  const random = new SeededRandom(1)
  const measure = (sent: string | undefined, forSeconds: number): Promise<LoadResult> => {
    const next = (): Operation => ({ keys: [keyOf(random.integer(0, keyCount - 1))], value: sent })
    return load({
      connections,
      clients,
      seconds: forSeconds,
      next,
      onAcknowledged: () => undefined,
    })
  }
  await warmUp(connections, keyCount, value)
  const put = await measure(value, seconds)
  await warmUp(connections, keyCount, undefined)
  const read = await measure(undefined, seconds)
  for (const connection of connections) connection.close()
  return { put, read }
}

const request = JSON.parse(process.argv[2] ?? '') as GeneratorRequest
process.stdout.write(`${JSON.stringify(await run(request))}\n`)
