import { once } from 'node:events'
import { get } from 'node:http'
import { connect } from 'node:net'
import t from 'tap'
import { openListener } from '../../../src/platform/http/server.ts'
import { makeNode, silentLog } from '../../node/api/fixture.ts'

/** The number of idle connections: more than the connection limit of a port. */
const idleCount = 1100

/**
 * One client could open all 1,024 connections of a port and send nothing. Then a load balancer could not reach
 * `/health` any more.
 */
t.test('idle connections of one client do not block requests to /health', async (t) => {
  const { api } = await makeNode()
  const address = { kind: 'plain', host: '127.0.0.1', port: 0 } as const
  const listener = await openListener(api, address, silentLog)
  t.teardown(() => listener.close())
  const { port = 0 } = listener
  const health = async (localAddress: string): Promise<number | undefined> => {
    const request = get({ host: '127.0.0.1', port, localAddress, path: '/health', agent: false })
    const [response] = await once(request, 'response')
    response.resume()
    return response.statusCode
  }
  for (let count = 0; count < idleCount; count += 1) {
    const idle = connect({ host: '127.0.0.1', port, localAddress: '127.0.0.2' })
    t.teardown(() => idle.destroy())
    idle.on('error', () => undefined).resume()
    await once(idle, 'connect')
  }
  t.equal(await health('127.0.0.3'), 200, 'from another address')
  t.equal(await health('127.0.0.2'), 200, 'from the same address')
})
