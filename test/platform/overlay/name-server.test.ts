import dns from 'dns-packet'
import t from 'tap'
import { responseTo } from '../../../src/platform/overlay/name-server.ts'

const addresses = Array.from({ length: 200 }, (_, at) => `10.192.2.${at}`)

function ask(question: dns.Question, udpPayloadSize?: number) {
  const opt = { type: 'OPT', name: '.', udpPayloadSize } as dns.OptAnswer
  const query = dns.encode({
    id: 7,
    type: 'query',
    questions: [question],
    additionals: udpPayloadSize ? [opt] : [],
  })
  const response =
    responseTo(dns, query, (name) => (name === 'worker' ? addresses : undefined)) ?? Buffer.alloc(0)
  return { ...dns.decode(response), bytes: response.length }
}

t.test('a response has as many addresses as the client accepts', async (t) => {
  t.match(ask({ type: 'A', name: 'worker' }), {
    id: 7,
    rcode: 'NOERROR',
    answers: { length: 22 },
    bytes: 508,
  })
  t.match(ask({ type: 'A', name: 'worker' }, 4096), { answers: { length: 54 }, bytes: 1212 })
})

t.test('a service has no IPv6 address, and other names are left to the next server', async (t) => {
  t.match(ask({ type: 'AAAA', name: 'worker' }), { rcode: 'NOERROR', answers: { length: 0 } })
  t.match(ask({ type: 'A', name: 'example.org' }), { rcode: 'REFUSED' })
})

t.test('a message that is not a query gets no response', async (t) => {
  const response = dns.encode({ type: 'response', questions: [{ type: 'A', name: 'worker' }] })
  for (const message of [Buffer.alloc(0), Buffer.from('hello'), response])
    t.equal(
      responseTo(dns, message, () => addresses),
      undefined,
    )
})
