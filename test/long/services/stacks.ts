/**
 * `npm run test:long -- stacks [SEEDS [FIRST]]` runs the simulated updates of `test/sim/helpers/stack-story.ts` with many
 * seeds. With an odd seed, the updates move the instances to other machines.
 */
import { describeError } from '../../../src/base/errors.ts'
import { runStory, versionsThatMove } from '../../sim/helpers/stack-story.ts'

const [count = 100, first = 1] = process.argv.slice(2).map(Number)
let failures = 0
for (let seed = first; seed < first + count; seed += 1) {
  await runStory(seed, seed % 2 === 0 ? undefined : versionsThatMove).catch((error: unknown) => {
    failures += 1
    process.stdout.write(`seed ${seed}: ${describeError(error)}\n`)
  })
}
process.stdout.write(`${count - failures} seeds passed, ${failures} failed\n`)
process.exitCode = failures === 0 ? 0 : 1
