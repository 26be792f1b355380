import * as Type from 'typebox'
import t from 'tap'
import { ApiCache } from '../../../../src/node/api/dashboard/api-cache.ts'
import type { ApiContext } from '../../../../src/node/api/context.ts'
import { route } from '../../../../src/node/api/route.ts'

const url = '/v1/example'
const example = route({
  method: 'GET',
  url,
  access: 'monitor',
  schema: { summary: 'An example', hide: true, querystring: Type.Object({}) },
  handler: async () => 'a response',
})

/**
 * Returns a function that advances the clock by a minute, reads from the cache, and resolves with whether the response
 * is urgent. An urgent response updates open pages at once, instead of at their next periodic refresh (tick).
 */
function makeCacheReader(): (maxAgeMs: number, dependsOn?: number) => Promise<boolean> {
  let nowMs = 0
  let answered = Promise.withResolvers<boolean>()
  const context = { clock: { monotonicMs: () => nowMs } } as ApiContext
  const cache = new ApiCache(context, [example], (isUrgent) => answered.resolve(isUrgent))
  return (maxAgeMs, dependsOn) => {
    nowMs += 60_000
    answered = Promise.withResolvers()
    cache.get({ scope: 'monitor' }, { url, maxAgeMs, dependsOn })
    return answered.promise
  }
}

t.test('only the routine refresh of a long-lived response waits for the next tick', async (t) => {
  const ask = makeCacheReader()
  t.ok(await ask(5000), 'the first response is urgent')
  t.notOk(await ask(5000), 'its routine refresh is not urgent')
  t.ok(await ask(5000, 1), 'a refresh after a change is urgent')
  t.ok(await ask(500, 1), 'the refresh of a short-lived response is urgent')
})
