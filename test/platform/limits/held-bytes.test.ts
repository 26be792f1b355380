import t from 'tap'
import { HeldBytes, requestOverheadBytes } from '../../../src/platform/limits/held-bytes.ts'

function withRequestCapacity(requests: number) {
  const closed: string[] = []
  const held = new HeldBytes(requests * requestOverheadBytes, () => undefined)
  return {
    closed,
    open: (address: string, name: string) => held.open(address, () => closed.push(name)),
  }
}

t.test('at the limit, the newest requests of the busiest address are closed', async (t) => {
  const { open, closed } = withRequestCapacity(4)
  open('10.0.0.1', 'watch')
  for (let at = 1; at <= 5; at += 1) open('10.0.0.9', `flood ${at}`)
  open('10.0.0.2', 'newcomer')
  t.same(closed, ['flood 4', 'flood 5', 'flood 3'])
})

t.test('an unread response is closed before small requests from the same address', async (t) => {
  const { open, closed } = withRequestCapacity(10)
  const unread = open('127.0.0.1', 'unread')
  unread.setBytes(8 * requestOverheadBytes)
  open('127.0.0.1', 'first')
  open('127.0.0.1', 'second')
  unread.setBytes(100 * requestOverheadBytes)
  unread.release()
  t.same(closed, ['unread'])
})

t.test('a released request no longer counts against the limit', async (t) => {
  const { open, closed } = withRequestCapacity(1)
  for (let at = 0; at < 3; at += 1) open('127.0.0.1', 'request').release()
  t.same(closed, [])
})
