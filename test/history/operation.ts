/**
 * An operation of a history: a client's request to the store, its response, and the times of both. A
 * history file has one operation on each line, as JSON, so that other checkers can read it too.
 */
import { JangadaError } from '../../src/base/errors.ts'

export interface Operation {
  /** A client sends one request at a time. After an unknown outcome it sends no more requests. */
  readonly client: number
  readonly op: 'get' | 'put' | 'cas'
  readonly key: string
  /** The value that was read or written; null when the key does not exist. */
  readonly value: string | null
  /** The expected value of a compare-and-swap; null for other operations. */
  readonly expected: string | null
  /**
   * False when a compare-and-swap found another value. Null when the outcome is unknown: the
   * operation may take effect later, or never.
   */
  readonly ok: boolean | null
  /** Whole nanoseconds of a monotonic clock, below 2^53. */
  readonly start: number
  /** Null when the outcome is unknown. */
  readonly end: number | null
}

/** The fields always have the same order. */
export const formatOperation = ({
  client,
  op,
  key,
  value,
  expected,
  ok,
  start,
  end,
}: Operation): string => JSON.stringify({ client, op, key, value, expected, ok, start, end })

export const formatHistory = (operations: readonly Operation[]): string =>
  operations.map((operation) => `${formatOperation(operation)}\n`).join('')

/**
 * Throws `JGD_USAGE` with the line number when a line is invalid or a client has two operations at
 * the same time.
 */
export function parseHistory(text: string): Operation[] {
  const lines = text.split('\n')
  if (lines.at(-1) === '') lines.pop()
  const operations = lines.map((line, at) => parseLine(line, at + 1))
  if (operations.length === 0) throw invalidFileError('it has no operation')
  checkSequential(operations)
  return operations
}

function parseLine(line: string, number: number): Operation {
  let parsed: unknown
  try {
    parsed = JSON.parse(line)
  } catch {
    throw invalidFileError(`line ${number} is not JSON`)
  }
  if (typeof parsed !== 'object' || parsed === null)
    throw invalidFileError(`line ${number} is not an object`)
  const operation = parsed as Operation
  const { client, op, key, value, expected, ok, start, end } = operation
  const isText = (each: unknown): boolean => each === null || typeof each === 'string'
  const rules: readonly (readonly [boolean, string])[] = [
    [Number.isSafeInteger(client), 'client is a number'],
    [['get', 'put', 'cas'].includes(op), 'op is get, put or cas'],
    [typeof key === 'string', 'key is a text'],
    [isText(value), 'value is a text or null'],
    [isText(expected), 'expected is a text or null'],
    [ok === null || typeof ok === 'boolean', 'ok is true, false or null'],
    [Number.isSafeInteger(start), 'start is in whole nanoseconds below 2^53'],
    [
      end === null ? ok !== true : Number.isSafeInteger(end) && end >= start,
      'end is not before start, and null only where ok is not true',
    ],
  ]
  const failedRule = rules.find(([holds]) => !holds)
  if (failedRule !== undefined) throw invalidFileError(`line ${number}: ${failedRule[1]}`)
  return operation
}

function checkSequential(operations: readonly Operation[]): void {
  const busyUntil = new Map<number, number>()
  for (const { client, start, end } of operations.toSorted((a, b) => a.start - b.start)) {
    if (start < (busyUntil.get(client) ?? -Infinity)) {
      throw invalidFileError(
        `client ${client} begins an operation at ${start}, before its previous one has ended`,
      )
    }
    busyUntil.set(client, end ?? Infinity)
  }
}

const invalidFileError = (what: string): JangadaError =>
  new JangadaError('JGD_USAGE', `invalid history file: ${what}`, {
    hint: 'each line is a JSON object with client, op, key, value, expected, ok, start, end',
  })
