/**
 * A program that runs the only member of a cluster on a real disk. Clients in the same process write continuously. The
 * program prints events as JSON, one on each line, and reads the commands "resume" and "stop" from its standard input.
 *
 *     node test/support/single-member-program.ts OPTIONS      (JSON: SingleMemberOptions)
 */
import { writeFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { JangadaError } from '../../src/base/errors.ts'
import { clusterId } from '../../src/base/ids.ts'
import { utf8, fromUtf8 } from '../../src/base/encoding/bytes.ts'
import {
  createFirstMember,
  type MemberSizes,
  LocalReplica,
} from '../../src/node/replica/local-replica.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { directoryDisk } from '../../src/platform/files/disk.ts'
import { kernelEntropy } from '../../src/platform/crypto/entropy.ts'
import { openLog } from '../../src/platform/log.ts'
import { sleep } from '../../src/ports/clock.ts'
import type { StoreAccess } from '../../src/node/replica/store-access.ts'
import { singleMemberOptions } from './single-member-options.ts'

export interface SingleMemberOptions {
  readonly directory: string
  /** Creates the log before the member starts. */
  readonly create: boolean
  readonly clients: number
  /** Each client pauses after this many writes, until the command "resume". */
  readonly writesBeforePause?: number
  readonly valueBytes: number
  readonly sizes: MemberSizes
}

export type MemberEvent =
  /** The member is the leader. `values` has the value of each client's key. */
  | { readonly kind: 'member'; readonly id: number; readonly values: Record<string, ClientValue> }
  /** The process runs without its member, because the member's log cannot be used, at least for now. */
  | { readonly kind: 'without member' }
  | { readonly kind: 'acknowledged'; readonly writes: readonly (readonly [string, number])[] }
  | { readonly kind: 'refused'; readonly code: string }
  | { readonly kind: 'fatal'; readonly reason: string }
  | {
      readonly kind: 'log'
      readonly level: string
      readonly message: string
      readonly code?: string
      /** What the operator should do next. */
      readonly next?: string
      readonly repair?: string
    }

export interface ClientValue {
  /** Each client writes 1, 2, 3, … into its own key. */
  readonly value: number
  /** The number of writes to the key. */
  readonly version: number
}

export const testClusterId = clusterId('d'.repeat(32))
export const testIncarnation = '2'.repeat(32)
const prefix = 'clients/'
const resumed = Promise.withResolvers<void>()

async function main(options: SingleMemberOptions): Promise<void> {
  const clock = systemClock()
  const disk = directoryDisk(options.directory)
  const { log } = await openLog({
    level: 'warn',
    write: (line) =>
      report({ kind: 'log', ...(JSON.parse(line) as { level: string; message: string }) }),
  })
  if (options.create)
    await createFirstMember(disk, testClusterId, testIncarnation, [], options.sizes)
  const replica = new LocalReplica({
    clusterId: testClusterId,
    disk,
    clock,
    entropy: kernelEntropy(),
    log,
    sizes: options.sizes,
    ...singleMemberOptions,
    onFatal: (reason) => {
      report({ kind: 'fatal', reason })
      process.exit(1)
    },
    onStopped: () => report({ kind: 'without member' }),
  })
  const control = createInterface({ input: process.stdin })
  control.on('line', (command) => {
    if (command === 'resume') resumed.resolve()
    else void replica.close().then(() => process.exit(0))
  })
  control.on('close', () => process.exit(0))
  await replica.open()
  if (replica.store === undefined) report({ kind: 'without member' })
  while (replica.store?.member.leadership.role !== 'leader') await sleep(clock, 20)
  const { store } = replica
  const values = await read(store)
  report({ kind: 'member', id: replica.memberId, values })
  for (let client = 1; client <= options.clients; client += 1) {
    const name = String(client)
    void write(store, name, (values[name]?.value ?? 0) + 1, options)
  }
}

async function read(store: StoreAccess): Promise<Record<string, ClientValue>> {
  const range = { key: prefix, rangeEnd: `${prefix}~` }
  const { items } = await store.range(range, 'linearizable')
  const entries = items.map(({ key, value, version }) => [
    key.slice(prefix.length),
    { value: Number(fromUtf8(value)), version },
  ])
  return Object.fromEntries(entries) as Record<string, ClientValue>
}

async function write(
  store: StoreAccess,
  name: string,
  from: number,
  { valueBytes, writesBeforePause }: SingleMemberOptions,
): Promise<void> {
  for (let n = from; ; n += 1) {
    if (n - from === writesBeforePause) await resumed.promise
    const value = utf8(String(n).padStart(valueBytes))
    try {
      await store.transact({
        compare: [],
        then: [{ kind: 'put', key: prefix + name, value }],
        otherwise: [],
      })
    } catch (error) {
      report({ kind: 'refused', code: error instanceof JangadaError ? error.code : String(error) })
      return
    }
    acknowledge(name, n)
  }
}

let unreportedWrites: (readonly [string, number])[] = []

function acknowledge(name: string, n: number): void {
  unreportedWrites.push([name, n])
  if (unreportedWrites.length > 1) return
  setImmediate(() => {
    report({ kind: 'acknowledged', writes: unreportedWrites })
    unreportedWrites = []
  })
}

/**
 * Writes synchronously, and blocks while the pipe is full. `process.stdout` would instead queue the event, and lose it
 * if this process exits.
 */
const report = (event: MemberEvent): void => writeFileSync(1, `${JSON.stringify(event)}\n`)

if (import.meta.main) await main(JSON.parse(process.argv[2] ?? '') as SingleMemberOptions)
