/** One seed for each cause of slow answers. `npm run test:long -- slow-answers` runs more. */
import t from 'tap'
import { findAddedLoad } from './helpers/slow-answers.ts'

const seeds = process.env['JANGADA_TEST_LONG'] === '1' ? 24 : 4
t.setTimeout(1_800_000)

for (let seed = 1; seed <= seeds; seed += 1)
  t.same(await findAddedLoad(seed), [], `seed ${seed}: slow answers add no load`)
