/** An incrementally updated scheduler makes the same plans as a new scheduler. */
import t from 'tap'
import { fc } from '../../support/fast-check.ts'
import { compareSchedulers, histories } from './histories.ts'

t.test(
  'after any history, an incrementally updated scheduler makes the same plan as a new one',
  async (t) => {
    let plans = 0
    let decisions = 0
    await fc.assert(
      fc.property(histories(), (history) => {
        const compared = compareSchedulers(history)
        plans += compared.plans
        decisions += compared.decisions
      }),
      { numRuns: 400 },
    )
    t.ok(plans > 800 && decisions > plans / 2, 'there were decisions to compare')
  },
)
