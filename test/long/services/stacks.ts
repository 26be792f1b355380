/**
 * `npm run test:long -- stacks [SEEDS [FIRST]]` runs the simulated updates of `test/sim/helpers/stack-story.ts` with many
 * seeds. The seeds take turns: updates in place, updates that move the instances, and a paused update.
 */
import { describeError } from '../../../src/base/errors.ts'
import { runPausedStory, runStory, versionsThatMove } from '../../sim/helpers/stack-story.ts'

const [count = 100, first = 1] = process.argv.slice(2).map(Number)
let failures = 0
for (let seed = first; seed < first + count; seed += 1) {
  const story =
    seed % 3 === 2
      ? runPausedStory(seed)
      : runStory(seed, seed % 3 === 0 ? undefined : versionsThatMove)
  await story.catch((error: unknown) => {
    failures += 1
    process.stdout.write(`seed ${seed}: ${describeError(error)}\n`)
  })
}
process.stdout.write(`${count - failures} seeds passed, ${failures} failed\n`)
process.exitCode = failures === 0 ? 0 : 1
