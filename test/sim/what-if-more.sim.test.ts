/** The second half of `what-if.sim.test.ts`. Each file is short enough for the quick tests. */
import t from 'tap'
import { comparePrediction } from './helpers/prediction.ts'

t.setTimeout(300_000)

/** Chosen for their different outcomes. */
const seeds = [11, 12, 14, 15, 17]

t.test('each loss has the outcome that was predicted', async (t) => {
  for (const seed of seeds) {
    const { disagreements } = await comparePrediction(seed)
    if (!t.same(disagreements, [], `seed ${seed} agrees with its prediction`)) return
  }
})
