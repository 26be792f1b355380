/**
 * `npm run history -- --seconds N --faults kill,partition,pause --out FILE` records the client history of a real
 * cluster while its machines fail, and checks whether it is linearizable.
 * `--check FILE` checks a recorded file. The exit code is 1 when the history is not linearizable,
 * when the checker cannot decide it, or when a long run has too few operations or leaders.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { parseArgs } from 'node:util'
import { describeError, JangadaError } from '../../src/base/errors.ts'
import { type FaultName, faultNames } from './faults.ts'
import { checkHistory } from './linearizable.ts'
import { formatOperation, type Operation, parseHistory, formatHistory } from './operation.ts'
import type { Run } from './run.ts'

const usage = `npm run history -- --seconds N --faults ${faultNames.join(',')} --out FILE [--clients N] [--seed N]
       npm run history -- --check FILE`
const options = {
  seconds: { type: 'string', default: '60' },
  faults: { type: 'string', default: faultNames.join(',') },
  out: { type: 'string' },
  clients: { type: 'string', default: '16' },
  seed: { type: 'string', default: '1' },
  check: { type: 'string' },
} as const

/** A run of at least this duration must have `operationsMin` operations and `leadersMin` leaders. */
const longRunSeconds = 60
const operationsMin = 5000
const leadersMin = 3

const usageError = (what: string): JangadaError =>
  new JangadaError('JGD_USAGE', what, { hint: `usage: ${usage}` })
const say = (line: string): void => void process.stdout.write(`${line}\n`)

function parseCount(name: string, text: string, min: number): number {
  const value = Number(text)
  if (Number.isSafeInteger(value) && value >= min) return value
  throw usageError(`--${name} must be a whole number from ${min}, not "${text}"`)
}

function faultsOf(text: string): FaultName[] {
  return [...new Set(text.split(',').filter((name) => name !== ''))].map((name) => {
    const known = faultNames.find((each) => each === name)
    if (known === undefined) throw usageError(`there is no fault "${name}"`)
    return known
  })
}

/** Checks the history and prints the result. Returns true when it is linearizable. */
function checkAndPrint(operations: readonly Operation[]): boolean {
  const startMs = performance.now()
  const verdict = checkHistory(operations)
  const seconds = ((performance.now() - startMs) / 1000).toFixed(2)
  const keys = new Set(operations.map(({ key }) => key)).size
  const unknown = operations.filter(({ ok }) => ok === null).length
  say(`${operations.length} operations on ${keys} keys, ${unknown} with an unknown outcome`)
  if (verdict.kind === 'linearizable') {
    say(`linearizable (checked in ${seconds} s)`)
    return true
  }
  if (verdict.kind === 'undecided') {
    say(`undecided: too many overlapping operations on ${verdict.key} (${seconds} s)`)
    return false
  }
  const { operation, possibleValues } = verdict
  const line = operations.indexOf(operation) + 1
  say(`NOT linearizable (checked in ${seconds} s). No order explains line ${line}:`)
  say(formatOperation(operation))
  say(`possible values: ${possibleValues.map((value) => value ?? 'nothing').join(', ')}`)
  return false
}

function printRun({ leaders, faults, failures }: Run): void {
  const machines = new Set(leaders.values())
  say(
    `leaders: ${leaders.size} (terms ${[...leaders.keys()].join(' ')}), on ${machines.size} machines`,
  )
  say(`faults: ${faultNames.map((name) => `${name} ${faults[name]}`).join(', ')}`)
  for (const [name, times] of failures) say(`  ${times} × ${name}`)
}

async function main(args: readonly string[]): Promise<boolean> {
  const { values } = parseArgs({ args: [...args], options })
  if (values.check !== undefined)
    return checkAndPrint(parseHistory(await readFile(values.check, 'utf8')))
  const { out } = values
  if (out === undefined) throw usageError('--out FILE is missing')
  const seconds = parseCount('seconds', values.seconds, 1)
  const runOptions = {
    seconds,
    faults: faultsOf(values.faults),
    clients: parseCount('clients', values.clients, 1),
    seed: parseCount('seed', values.seed, 0),
    say,
  }
  // Import these modules late, because loading them takes longer than a whole `--check`.
  const { buildBinary, withRack } = await import('../bench/rack.ts')
  const { hostCount, runHistory } = await import('./run.ts')
  await buildBinary()
  const run = await withRack({ hosts: hostCount }, (rack) => runHistory(rack, runOptions))
  await writeFile(out, formatHistory(run.operations))
  printRun(run)
  const isLinearizable = checkAndPrint(run.operations)
  const hasEnough = run.operations.length >= operationsMin && run.leaders.size >= leadersMin
  if (hasEnough || seconds < longRunSeconds) return isLinearizable
  say(`too little happened: at least ${operationsMin} operations and ${leadersMin} leaders`)
  return false
}

try {
  if (!(await main(process.argv.slice(2)))) process.exitCode = 1
} catch (error) {
  process.stderr.write(`${describeError(error)}\n`)
  if (error instanceof JangadaError && error.hint !== undefined) {
    process.stderr.write(`next: ${error.hint}\n`)
  }
  process.exitCode = 2
}
