/** Each request of the API stayed alive until the next full garbage collection, which slowed down the store. */
import assert from 'node:assert'
import { GCProfiler, type HeapSpaceStatistics } from 'node:v8'
import t from 'tap'
import { formatBearer, parseToken } from '../../src/core/trust/token-text.ts'
import { openListener } from '../../src/platform/http/server.ts'
import { openHttp } from '../bench/consensus/http-connection.ts'
import { makeNode, silentLog } from '../node/api/fixture.ts'

const oldBytes = (heap: { readonly heapSpaceStatistics: HeapSpaceStatistics[] }): number =>
  heap.heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space')?.spaceUsedSize ?? NaN

t.test('finished requests do not reach the old generation', async (t) => {
  const { api, init } = await makeNode()
  const address = { kind: 'tls', host: '127.0.0.1', port: 0, identity: init.files } as const
  const listener = await openListener(api, address, silentLog)
  t.teardown(() => listener.close())
  const bearer = formatBearer(parseToken(init.adminToken)!)
  const connection = await openHttp({ ...address, port: listener.port! }, bearer)
  t.teardown(() => connection.close())
  await connection.request({ keys: ['a'], value: 'b' })

  const requests = 10_000
  const readAll = async (): Promise<void> => {
    for (let count = 0; count < requests; count += 1)
      assert(await connection.request({ keys: ['a'], value: undefined }))
  }
  // The objects of the start are promoted first.
  await readAll()
  const profiler = new GCProfiler()
  profiler.start()
  await readAll()
  const promotedBytes = profiler
    .stop()
    .statistics.map(({ beforeGC, afterGC }) => oldBytes(afterGC) - oldBytes(beforeGC))
    .reduce((sum, bytes) => sum + Math.max(0, bytes), 0)
  const bytesEach = Math.round(promotedBytes / requests)
  t.ok(bytesEach < 1000, `${bytesEach} bytes of each request were promoted`)
})
