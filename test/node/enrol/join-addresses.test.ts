import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { SeededRandom } from '../../support/random.ts'
import { joinWithNonce } from '../../../src/node/enrol/join.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { simulatedCrypto } from '../../sim/ports/crypto.ts'
import { seededEntropy } from '../../sim/ports/entropy.ts'

const addresses = ['n1', 'n2', 'n3'].map((host) => ({ host, port: 7381 }))
const facts = {} as Parameters<typeof joinWithNonce>[2]['facts']

const pendingBody = utf8(
  JSON.stringify({ state: 'pending', machineId: 'a'.repeat(32), retryAfterMs: 1000, wallMs: 0 }),
)

/**
 * Records when the machine sent a request to each server. `answers` returns true for a final refusal, `waits`
 * if the machine must wait for an operator, and false if the server does not answer. `requestNumber` counts
 * the requests to all servers, from 1.
 */
async function recordRequests(
  answers: (host: string, requestNumber: number) => boolean | 'waits',
  reasonOf = (host: string, _requestNumber: number): string => host,
) {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const clock = new SimulatedClock(time, random)
  const crypto = simulatedCrypto(random)
  const requests: { host: string; atMs: number }[] = []
  const reasons: string[] = []
  const https = {
    request: async ({ host }: { readonly host: string }) => {
      requests.push({ host, atMs: clock.monotonicMs() })
      const response = answers(host, requests.length)
      if (response === 'waits') return { status: 200, headers: {}, body: pendingBody }
      throw new JangadaError(
        response ? 'JGD_PIN_MISMATCH' : 'JGD_UNREACHABLE',
        reasonOf(host, requests.length),
      )
    },
  }
  const deps = { https, crypto, clock, entropy: seededEntropy(random) }
  const key = await crypto.generateKey()
  const onRetry = (reason: JangadaError): void => void reasons.push(reason.message)
  const joining = joinWithNonce(deps, { nonce: 'n', pin: 'p' }, { addresses, key, facts, onRetry })
  const outcome = await time.runUntilSettled(
    joining.catch((error: unknown) => error),
    60_000,
  )
  return { requests, reasons, outcome: outcome as JangadaError }
}

t.test('the next address is tried immediately when a server does not respond', async (t) => {
  const { requests, outcome } = await recordRequests((host) => host === 'n3')
  t.equal(outcome.code, 'JGD_PIN_MISMATCH')
  t.same(
    requests.map(({ host }) => host),
    ['n1', 'n2', 'n3'],
  )
  t.ok(requests.at(-1)!.atMs < 100, `${requests.at(-1)!.atMs} ms`)
})

t.test('while it waits for an operator, a machine keeps polling the same server', async (t) => {
  const { requests } = await recordRequests(
    (host, requestNumber) => requestNumber === 5 || (host === 'n2' && 'waits'),
  )
  t.same(
    requests.map(({ host }) => host),
    ['n1', 'n2', 'n2', 'n2', 'n2'],
  )
})

t.test('when no server answers, the wait doubles from round to round', async (t) => {
  const { requests } = await recordRequests((_, requestNumber) => requestNumber === 9)
  const rounds = [0, 3, 6].map((at) => requests[at]!.atMs)
  t.ok(rounds[1]! >= 500 && rounds[1]! < 700, `${rounds[1]} ms`)
  t.ok(rounds[2]! - rounds[1]! >= 1000 && rounds[2]! - rounds[1]! < 1300, `${rounds[2]} ms`)
})

t.test('each reason for a retry is reported once, and again when it changes', async (t) => {
  const { reasons } = await recordRequests(
    (_, requestNumber) => requestNumber === 12,
    (host, requestNumber) => (requestNumber > 6 && host === 'n2' ? 'n2 refuses' : host),
  )
  t.same(reasons, ['n1', 'n2', 'n3', 'n2 refuses'])
})
