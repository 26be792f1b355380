/** Volumes under faults. `npm run test:long -- volumes-simulated` runs more seeds, and kills at every step. */
import t from 'tap'
import {
  killAtEveryStep,
  killStories,
  killVictims,
  runVolumeSeed,
} from '../../sim/helpers/volumes-with-faults.ts'

t.test(
  'under random faults, a volume has one writer, and loses at most what is stated',
  async (t) => {
    for (const seed of [1, 2, 3]) await t.resolves(runVolumeSeed(seed), `seed ${seed}`)
  },
)

for (const [at, story] of killStories.entries()) {
  const victim = killVictims[at]!
  t.test(`a ${story} survives power cuts of its ${victim}`, async (t) => {
    t.ok((await killAtEveryStep({ story, victim, kind: 'power loss', stride: 7 })) > 1)
  })
}
