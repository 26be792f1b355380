/**
 * Compares the prediction of `what-if` with the outcome, in generated clusters. With `VERBOSE=1`, prints each event.
 *
 *     npm run test:long -- what-if [--seeds 1000] [--seed FIRST]
 */
import { parseArgs } from 'node:util'
import { describeError } from '../../src/base/errors.ts'
import { comparePrediction } from '../sim/helpers/prediction.ts'

const { values } = parseArgs({
  options: { seeds: { type: 'string', default: '1000' }, seed: { type: 'string', default: '1' } },
})
const first = Number(values.seed)
const count = Number(values.seeds)
const say = (line: string): void => void process.stdout.write(`${line}\n`)
// Each simulation creates thousands of expected errors. Capturing their stack traces would be slow.
if (count !== 1) Error.stackTraceLimit = 0

const totals = new Map<string, number>()
let failures = 0
for (let seed = first; seed < first + count; seed += 1) {
  const { disagreements, kinds } = await comparePrediction(seed).catch((error: unknown) => ({
    disagreements: [describeError(error)],
    kinds: [],
  }))
  for (const line of disagreements) say(`seed ${seed}: ${line}`)
  for (const kind of kinds) totals.set(kind, (totals.get(kind) ?? 0) + 1)
  if (disagreements.length > 0) failures += 1
  const done = seed - first + 1
  if (done % 50 === 0 || done === count) say(`${done} seeds, ${failures} failed`)
}
for (const kind of [...totals.keys()].toSorted()) say(`${kind}: ${totals.get(kind)}`)
process.exitCode = failures === 0 ? 0 : 1
