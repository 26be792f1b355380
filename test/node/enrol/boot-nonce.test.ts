import t from 'tap'
import { toHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { machineId } from '../../../src/base/ids.ts'
import { parseNonce, verifyNonce } from '../../../src/core/netboot/nonce.ts'
import { bindingsByAddress, nonces } from '../../../src/core/records/keyspace.ts'
import {
  createBootNonce,
  encodeNonceRequest,
  isBootNonce,
  isUnusedBootNonce,
  decodeNonceRequest,
} from '../../../src/node/enrol/boot-nonce.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { ip, mac, uuid } from '../../core/netboot/clients.ts'
import { crypto, makeCluster } from './fixture.ts'

const machine = {
  mac,
  uuid,
  address: ip('10.77.0.150'),
  hasForeignAddress: false,
  mayChangeLink: false,
}
const binding = bindingsByAddress.put(
  { v: 1, mac, address: '10.77.0.150', subnet: '10.77.0.0/24', boundMs: 0, seenMs: 0 },
  '10.77.0.150',
)

t.test('a voter creates a boot nonce only for the DHCP address of the machine', async (t) => {
  const { context, access } = await makeCluster(t)
  await t.rejects(createBootNonce(context, machine), { code: 'JGD_CONFLICT' }, 'not bound yet')
  await access.transact({ compare: [], then: [binding], otherwise: [] })
  const nonce = await createBootNonce(context, machine)
  t.ok(isBootNonce(nonce))
  t.match(parseNonce(nonce), { mac, uuid, address: machine.address })
  const key = await context.clusterKeys.nonceKey()
  t.equal(key && verifyNonce(crypto, [key], nonce).kind, 'genuine')
  const withOtherAddress = { ...machine, address: ip('10.77.0.151') }
  await t.rejects(createBootNonce(context, withOtherAddress), { code: 'JGD_CONFLICT' })
  const besideOtherServer = { ...withOtherAddress, hasForeignAddress: true }
  t.match(parseNonce(await createBootNonce(context, besideOtherServer)), {
    address: withOtherAddress.address,
  })
})

t.test('a nonce is valid until the machine enrols, for at most ten minutes', async (t) => {
  const { context, access } = await makeCluster(t)
  await access.transact({ compare: [], then: [binding], otherwise: [] })
  const nonce = await createBootNonce(context, machine)
  t.equal(await isUnusedBootNonce(context, nonce), true)
  t.equal(await isUnusedBootNonce(context, `${nonce.slice(0, -64)}${'0'.repeat(64)}`), false)
  const laterClock = { ...context.clock, wallMs: () => context.clock.wallMs() + 600_000 }
  t.equal(await isUnusedBootNonce({ ...context, clock: laterClock }, nonce), false)
  const hash = toHex(crypto.sha256(utf8(nonce)))
  const redeemed = {
    v: 1,
    keyHash: hash,
    machineId: '1'.repeat(32),
    redeemedMs: 0,
    expiresMs: 1,
  } as const
  await access.transact({ compare: [], then: [nonces.put(redeemed, hash)], otherwise: [] })
  t.equal(await isUnusedBootNonce(context, nonce), false)
})

t.test(
  'without the nonce key, a node refuses with JGD_NOT_LEADER, so that its caller asks a voter',
  async (t) => {
    const { context, access } = await makeCluster(t)
    await access.transact({ compare: [], then: [binding], otherwise: [] })
    const key = await crypto.generateKey()
    const id = machineId('2'.repeat(32))
    const clusterKeys = new ClusterKeys({ machineId: id, key, store: access, crypto })
    await t.rejects(createBootNonce({ ...context, clusterKeys }, machine), {
      code: 'JGD_NOT_LEADER',
    })
  },
)

t.test('malformed `boot.nonce` requests and responses are rejected', (t) => {
  for (const request of [
    machine,
    { ...machine, uuid: undefined, hasForeignAddress: true, mayChangeLink: true },
  ]) {
    t.same(decodeNonceRequest(encodeNonceRequest(request)), request)
  }
  const validRequest = encodeNonceRequest(machine)
  for (const bad of [
    undefined,
    7,
    {},
    { ...validRequest, mac: 'x' },
    { ...validRequest, uuid: 'x' },
  ]) {
    t.equal(decodeNonceRequest(bad), undefined)
  }
  for (const bad of [undefined, {}, 'N1.x', '']) t.notOk(isBootNonce(bad))
  t.end()
})
