import t from 'tap'
import { probeKernel } from '../../../src/platform/tls/kernel-probe.ts'

t.test('a refusal is an answer, but a local error is not', async (t) => {
  t.equal(await probeKernel({ host: '127.0.0.1', port: 1 }, 5000), true)
  // Linux refuses TCP to a multicast address with ENETUNREACH, and sends nothing.
  t.equal(await probeKernel({ host: '224.0.0.1', port: 1 }, 5000), undefined)
})
