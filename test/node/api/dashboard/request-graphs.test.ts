import t from 'tap'
import { incompleteMarks } from '../../../../src/node/api/dashboard/pages/request-graphs.ts'

t.test('graphs mark where the requests of a proxy begin and cease to be missing', async (t) => {
  const series = { unmeasuredProxies: [0, 1, null, 2, 0, 0] }
  t.same(
    [...incompleteMarks({ startMs: 100, stepMs: 10, series })],
    [
      { atMs: 110, label: 'incomplete' },
      { atMs: 140, label: 'complete' },
    ],
  )
})
