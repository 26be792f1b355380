import t from 'tap'
import { readCa } from '../../../src/node/enrol/ca.ts'
import { encryptSecretsAgain, rotateCa } from '../../../src/node/enrol/rotate-ca.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { members } from '../../../src/core/records/keyspace.ts'
import { clock, crypto, entropy, ids, machine, type Node } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

async function withRotation(t: Parameters<typeof makeTestCluster>[0]) {
  /** Assigned once the cluster exists, because the API and the node depend on each other. */
  const created: { node?: Node } = {}
  const context = async () => {
    const { store, init } = created.node!
    const key = await crypto.importKey(init.files.privateKeyPem)
    const clusterKeys = new ClusterKeys({ machineId: ids.n1, key, store, crypto })
    return { clusterId: init.clusterId, store, crypto, clock, entropy, clusterKeys }
  }
  const cluster = await makeTestCluster(t, {
    rotateCa: async (options) => rotateCa(await context(), options),
  })
  const { node } = cluster
  created.node = node
  const member = { v: 1, memberId: 1, machineId: ids.n1, address: '', incarnation: '' } as const
  node.store.put(members.put({ ...member, addedMs: 1 }, '1'))
  const reportCertificates = async ({
    newCertificateOn,
    isN2Lost = false,
  }: {
    newCertificateOn: readonly string[]
    isN2Lost?: boolean
  }): Promise<void> => {
    const ca = await readCa(node.store)
    const caKeyHash = crypto.keyHashOf(ca.value.certificatePem)
    const status = isN2Lost ? 'lost' : 'ready'
    node.store.put(
      machine(ids.n1, 'n1', {
        ...(newCertificateOn.includes('n1') && { caKeyHash }),
      }),
      machine(ids.n2, 'n2', {
        status,
        ...(newCertificateOn.includes('n2') && { caKeyHash }),
      }),
    )
  }
  const encrypt = async (): Promise<void> => encryptSecretsAgain(await context())
  return { ...cluster, report: reportCertificates, encrypt }
}

t.test(
  'ca rotate waits for running machines, and lists machines that are out of contact',
  async (t) => {
    const { jangada, report, encrypt } = await withRotation(t)
    await report({ newCertificateOn: [] })
    let polls = 0
    const sleep = async (): Promise<void> => {
      polls += 1
      if (polls === 1) await report({ newCertificateOn: ['n1'] })
      if (polls === 2) await report({ newCertificateOn: ['n1'], isN2Lost: true })
      if (polls === 3) await encrypt()
    }
    const { code, out, err } = await jangada('cluster ca rotate', { sleep })
    t.match({ code, err }, { code: 0, err: '' })
    t.match(out, /^The cluster has a new CA, with the key hash [0-9a-f]{64}\n0 of 2 machines have/)
    t.match(out, '1 of 2 machines have new certificates\n')
    t.match(out, 'not in contact: n2; they get new certificates when they are back\n')
    t.match(await jangada('cluster ca show'), { out: /^Key hash: .*-----END CERTIFICATE-----\n$/s })
  },
)

t.test('an interrupted ca rotate resumes waiting when it is run again', async (t) => {
  const { jangada, report, encrypt } = await withRotation(t)
  await report({ newCertificateOn: [] })
  const stop = new AbortController()
  const interrupted = { signal: stop.signal, sleep: async () => stop.abort() }
  const first = await jangada('cluster ca rotate', interrupted)
  t.match(first, { code: 130, err: /the rotation goes on/ })
  const sleep = async (): Promise<void> => {
    await report({ newCertificateOn: ['n1', 'n2'] })
    await encrypt()
  }
  const second = await jangada('cluster ca rotate', { sleep })
  t.match(second, {
    code: 0,
    out: /^The previous rotation is still in progress, so no new one was started\n/,
  })
  t.match(await jangada('cluster ca rotate --json', { sleep }), {
    code: 0,
    out: /"isNewRotation": true/,
  })
})

t.test('"token ls" warns about tokens that were created before the rotation', async (t) => {
  const { jangada, report } = await withRotation(t)
  await report({ newCertificateOn: [] })
  t.equal((await jangada('token ls')).err, '')
  const stop = new AbortController()
  await jangada('cluster ca rotate', { signal: stop.signal, sleep: async () => stop.abort() })
  t.match((await jangada('token ls')).err, /^created before the CA was rotated: [0-9a-f]{16};/)
})
