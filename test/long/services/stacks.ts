/**
 * `npm run test:long -- stacks [SEEDS [FIRST]]` runs simulated updates under crashes, partitions and power cuts, with many
 * seeds. The seeds take turns: updates in place, updates that move the instances, a paused update, and killed clients.
 */
import { describeError } from '../../../src/base/errors.ts'
import { runPausedStory, runStory, versionsThatMove } from '../../sim/helpers/stack-story.ts'
import { runKilledClientStory } from '../../tools/cli/killed-client-story.ts'

const stories = [
  (seed: number) => runStory(seed),
  (seed: number) => runStory(seed, versionsThatMove),
  runPausedStory,
  runKilledClientStory,
  runKilledClientStory,
]

const [count = 100, first = 1] = process.argv.slice(2).map(Number)
let failures = 0
for (let seed = first; seed < first + count; seed += 1) {
  await stories[seed % stories.length]!(seed).catch((error: unknown) => {
    failures += 1
    process.stdout.write(`seed ${seed}: ${describeError(error)}\n`)
  })
}
process.stdout.write(`${count - failures} seeds passed, ${failures} failed\n`)
process.exitCode = failures === 0 ? 0 : 1
