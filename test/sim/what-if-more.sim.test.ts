/** The second half of `what-if.sim.test.ts`. Each file is short enough for the quick tests. */
import t from 'tap'
import { comparePrediction } from './helpers/prediction.ts'

t.setTimeout(300_000)

/** Chosen for their different outcomes. In 850, a group that fits nowhere has just got a volume on the standby. */
const seeds = [11, 12, 14, 15, 17, 850]

t.test('each loss has the outcome that was predicted', async (t) => {
  for (const seed of seeds) {
    const { disagreements } = await comparePrediction(seed)
    if (!t.same(disagreements, [], `seed ${seed} agrees with its prediction`)) return
  }
})
