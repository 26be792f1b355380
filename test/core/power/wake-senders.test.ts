import t from 'tap'
import { sendersMax, WakeSenders } from '../../../src/core/power/wake-senders.ts'

const voterAt = (address: string, bootAddresses: string[] = []) =>
  ({ address, bootAddresses, roleCeiling: 'voter' }) as const

t.test('a node with a similar address is probably on the same link', async (t) => {
  const nodes = ['10.0.1.9', 'unknown', '10.0.3.200', '10.0.3.7'].map((each) => voterAt(each))
  t.same(
    new WakeSenders(nodes).nearestTo(['10.0.3.150', 'also unknown']).map(({ address }) => address),
    ['10.0.3.200', '10.0.3.7', '10.0.1.9', 'unknown'],
  )
})

t.test('the boot addresses of a restricted worker are ignored', async (t) => {
  const neighbour = voterAt('10.0.1.9')
  const bootNode = voterAt('192.168.1.1', ['10.0.3.1', '10.0.9.1'])
  t.equal(new WakeSenders([neighbour, bootNode]).nearestTo(['10.0.3.150'])[0], bootNode)
  const worker = { ...bootNode, roleCeiling: 'worker' } as const
  t.equal(new WakeSenders([worker, neighbour]).nearestTo(['10.0.3.150'])[0], neighbour)
})

t.test('in a large cluster, only the nearest nodes send Wake-on-LAN packets', async (t) => {
  const nodes = Array.from({ length: 2000 }, (_, at) => voterAt(`10.0.${at >> 7}.${at % 128}`))
  const nearest = new WakeSenders(nodes).nearestTo(['10.0.9.200'])
  t.equal(nearest.length, sendersMax)
  t.ok(nearest.every(({ address }) => address.startsWith('10.0.9.')))
})
