/** A few generated clusters. `npm run test:long -- what-if` runs a thousand. */
import t from 'tap'
import { comparePrediction } from './helpers/prediction.ts'

t.setTimeout(300_000)

/** Chosen for their different outcomes. In 16, the standby has no room for a database. */
const seeds = [16, 1, 3, 7, 10]

t.test('each loss has the outcome that was predicted', async (t) => {
  for (const seed of seeds) {
    const { disagreements } = await comparePrediction(seed)
    if (!t.same(disagreements, [], `seed ${seed} agrees with its prediction`)) return
  }
})
