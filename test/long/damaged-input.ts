/**
 * Sends damaged input to all code that parses untrusted input from the boot network. The code must neither throw
 * an error nor take long.
 *
 *     npm run test:long -- damaged-input [COUNT [SEED]]
 *
 * COUNT is the number of inputs for each receiver.
 */
import t from 'tap'
import { sendDamagedInput } from '../fuzz/damaged-input.ts'
import { receivers } from '../fuzz/receivers.ts'

const [count = 1_000_000, seed = 1] = process.argv.slice(2).map(Number)
/**
 * The time limit for one input. It is short, because a node's main thread is blocked while it handles the input.
 */
const inputMsMax = 5

t.setTimeout(0)
for (const receiver of receivers) {
  t.test(receiver.name, { timeout: 0 }, async (t) => {
    const { counts, slowestMs } = await sendDamagedInput(receiver, count, seed)
    const results = Object.entries(counts).map(([result, times]) => `${result} ${times}`)
    t.comment(`| ${receiver.name} | ${results.join(', ')} | ${slowestMs.toFixed(2)} ms |`)
    t.ok(slowestMs < inputMsMax, `every input takes less than ${inputMsMax} ms`)
  })
}
