/** On a real test cluster of four hosts, the CA is rotated while units run and a worker is off. */
import { X509Certificate } from 'node:crypto'
import t from 'tap'
import type { CaResponse } from '../../../src/node/api/response-schemas.ts'
import { clusterStateDir, jangadaPath } from '../../../rack/cluster.ts'
import { jangada, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { containersOn, isRunning, requestNode } from '../../../rack/demo/view.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { UnitClient, unitFile } from '../../scenarios/unit-client.ts'

t.setTimeout(600_000)

const voters = ['n1', 'n2', 'n3']
const worker = 'n4'
const rack = await startRack(t, { hosts: 4, cluster: { workers: [worker] } })
const client = new UnitClient(rack, 'n1')
const unit = 'db.service'
const endpoint = `https://${rack.host('n2').address}:7381`
const oldCaFile = '/run/old-ca.pem'
const newCaFile = '/run/new-ca.pem'

const containerIds = async (hosts: readonly string[]): Promise<string[]> =>
  (await containersOn(rack, hosts)).filter(isRunning).map(({ id }) => id)

async function readSecretOn(host: string): Promise<string> {
  const wait = { what: `the unit runs on ${host}`, timeoutMs: 120_000, pollMs: 100 }
  const id = await until(rack.clock, wait, async () => (await containerIds([host]))[0])
  return rack.sh(host, ['docker', 'exec', id, 'cat', '/run/secrets/password'])
}

await t.test(
  'a rotation stops nothing, and clients with only the old CA can connect',
  async (t) => {
    await rack.sh('n1', [jangadaPath, 'secret', 'set', 'password'], { input: 'hunter2' })
    await client.start(unit, unitFile('Global=true', { flags: '--secret password' }))
    for (const host of [...voters, worker]) t.equal(await readSecretOn(host), 'hunter2')
    const token = (await rack.sh('n1', [jangadaPath, 'token', 'add', '--scope', 'admin'])).trim()
    await rack.sh('n1', ['cp', `${clusterStateDir}/ca.pem`, oldCaFile])
    const before = await containerIds(voters)
    const processes = await Promise.all(voters.map((host) => rack.servicePid(host, 'jangada')))
    await rack.powerOff(worker)

    const output = await jangada(rack, 'n1', 'cluster', 'ca', 'rotate')
    t.match(output, 'The cluster has a new CA')
    t.match(output, `not in contact: ${worker}`)
    t.same(await containerIds(voters), before)
    const processesAfter = await Promise.all(voters.map((host) => rack.servicePid(host, 'jangada')))
    t.same(processesAfter, processes, 'no node has restarted')

    await rack.sh('n1', ['sh', '-c', `${jangadaPath} cluster ca show > ${newCaFile}`])
    for (const file of [oldCaFile, newCaFile]) {
      const curl = ['curl', '--silent', '--show-error', '--fail', '--cacert', file]
      const header = `Authorization: Bearer ${token}`
      t.match(
        await rack.sh('n1', [...curl, '-H', header, `${endpoint}/v1/version`]),
        'version',
        file,
      )
    }
    const withToken = [
      'env',
      `JANGADA_TOKEN=${token}`,
      jangadaPath,
      'machines',
      '--endpoint',
      endpoint,
    ]
    t.match(await rack.sh('n1', withToken), worker)
  },
)

await t.test('a worker that was off gets a new certificate and its secret', async (t) => {
  await rack.powerOn(worker)
  t.equal(await readSecretOn(worker), 'hunter2')
  const wait = { what: `${worker} has a new certificate`, timeoutMs: 60_000, pollMs: 100 }
  await until(rack.clock, wait, async () => {
    const response = JSON.parse(await requestNode(rack, 'n1', 'GET', '/v1/ca')) as CaResponse
    return response.machines.every(({ hasNewCertificate }) => hasNewCertificate) ? true : undefined
  })
  await waitForStatus(rack, 'n1', 'the unit is reported as active on all hosts', ({ units }) => {
    return units.filter(({ active }) => active === 'active').length === voters.length + 1
  })
  await rack.sh('n1', [jangadaPath, 'stop', unit])
  // `stop` does not wait for a global unit.
  await until(rack.clock, { ...wait, what: 'the unit has stopped on all hosts' }, async () =>
    (await containerIds([...voters, worker])).length === 0 ? true : undefined,
  )
  await rack.sh('n1', [jangadaPath, 'start', unit])
  for (const host of [...voters, worker]) t.equal(await readSecretOn(host), 'hunter2')
})

await t.test('a worker gets no token until it is allowed to vote', async (t) => {
  const { address } = rack.host(worker)
  const token = (await jangada(rack, 'n1', 'token', 'add', '--scope', 'admin')).trim()
  const list = [jangadaPath, 'machines', '--endpoint', address, '--token-file', '-']
  t.match(await rack.sh('n1', list, { input: token }), worker, 'a voter answers in its place')
  const certificate = async () =>
    new X509Certificate(await rack.sh(worker, ['cat', `${clusterStateDir}/machine-cert.pem`]))
  t.match((await certificate()).subjectAltName, new RegExp(`^DNS:\\S+ IP Address:${address}$`))
  await jangada(rack, 'n1', 'machine', 'admit', worker, '--voter')
  const wait = { what: `${worker} has the certificate of a voter`, timeoutMs: 60_000, pollMs: 200 }
  await until(rack.clock, wait, async () =>
    (await certificate()).subject.includes('OU=voter') ? true : undefined,
  )
})
