/**
 * `npm run test:long -- stacks [SEEDS [FIRST]]` runs simulated updates under crashes, partitions and power cuts, with many
 * seeds. The seeds take turns: updates in place, updates that move the instances, a paused update, and killed clients.
 */
import t from 'tap'
import { runPausedStory, runStory, versionsThatMove } from '../../sim/helpers/stack-story.ts'
import { runKilledClientStory } from '../../tools/cli/killed-client-story.ts'

t.setTimeout(0)

const stories = [
  (seed: number) => runStory(seed),
  (seed: number) => runStory(seed, versionsThatMove),
  runPausedStory,
  runKilledClientStory,
  runKilledClientStory,
]

const [count = 100, first = 1] = process.argv.slice(2).map(Number)
for (let seed = first; seed < first + count; seed += 1)
  await t.resolves(stories[seed % stories.length]!(seed), `seed ${seed}`)
