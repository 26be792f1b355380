/**
 * What a soak records: one line of JSON for each entry. The test, the client and the witnesses append to the same file.
 * They all run on one computer, so their times can be compared with each other and with those of the cluster.
 */
import { appendFileSync, readFileSync } from 'node:fs'

export type Resource =
  | 'containers'
  | 'volumes'
  | 'rules'
  | 'links'
  | 'snapshots'
  | 'loop devices'
  | 'secrets'
  | 'processes'
  | 'open files'

export type Fact =
  /** The client has sent a numbered row. Without an `error`, the shop has acknowledged it. */
  | { kind: 'write'; sinceMs: number; row: number; error?: string }
  /** All rows in the database. */
  | { kind: 'read'; sinceMs: number; ranges: [first: number, last: number][] }
  /** A witness has written to the PostgreSQL on its own machine. `server` names one run of PostgreSQL. */
  | { kind: 'commit'; server: string }
  /** The webhook has got an alert, or its resolution. The problem began at `sinceMs`. */
  | {
      kind: 'alert'
      sinceMs: number
      id: string
      rule: string
      isFiring: boolean
      isCritical: boolean
      machine: string | undefined
      text: string
    }
  | { kind: 'event'; name: string; text: string }
  | { kind: 'fault'; sinceMs: number; name: string; hosts: readonly string[] }
  | { kind: 'command'; sinceMs: number; name: string; host: string; code: number; output: string }
  /** An operation with its faults, and the recovery. `problems` lists what has not recovered. */
  | { kind: 'round'; sinceMs: number; problems: readonly string[] }
  /** The shop is removed for the inventories `before` and `after` the rounds, so that its placement does not count. */
  | {
      kind: 'inventory'
      stage: 'before' | 'between' | 'after'
      host: string
      items: Partial<Record<Resource, readonly string[]>>
      memoryMiB: number
    }
  | { kind: 'note'; text: string }

/** `atMs` is the end of what began at `sinceMs`. */
export type Entry<Kind = Fact['kind']> = Readonly<Extract<Fact, { kind: Kind }> & { atMs: number }>

/** Ordered by `atMs`. */
export type History = readonly Entry[]

export interface Period {
  readonly sinceMs: number
  readonly atMs: number
}

export function append(file: string, fact: Fact, atMs = Date.now()): void {
  appendFileSync(file, `${JSON.stringify({ atMs, ...fact })}\n`)
}

export const readHistory = (file: string): History =>
  readFileSync(file, 'utf8')
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Entry)
    .toSorted((a, b) => a.atMs - b.atMs)

export const entriesOf = <Kind extends Fact['kind']>(history: History, kind: Kind) =>
  history.filter((entry) => entry.kind === kind) as Entry<Kind>[]

/** The periods in which all requests failed, by the times at which they were sent. */
export function outagesOf(history: History): (Period & { errors: Set<string> })[] {
  const outages = []
  let current
  for (const { sinceMs, error } of entriesOf(history, 'write').toSorted((a, b) => a.row - b.row)) {
    if (error === undefined) {
      current = undefined
      continue
    }
    if (current === undefined) {
      current = { sinceMs, atMs: sinceMs, errors: new Set<string>() }
      outages.push(current)
    }
    current.atMs = sinceMs
    current.errors.add(error)
  }
  return outages
}

/** Each run of PostgreSQL, from its first commit to its last. */
export const writersOf = (history: History): (Period & { server: string })[] =>
  [...Map.groupBy(entriesOf(history, 'commit'), ({ server }) => server)].map(
    ([server, commits]) => ({ server, sinceMs: commits[0]!.atMs, atMs: commits.at(-1)!.atMs }),
  )
