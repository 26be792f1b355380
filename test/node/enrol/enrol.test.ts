/**
 * A machine can join only with a valid token or boot nonce. These tests use real keys, real TLS on loopback and the
 * real store.
 */
import t from 'tap'
import { parseToken, formatToken } from '../../../src/core/trust/token-text.ts'
import { machineId } from '../../../src/base/ids.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { ProfileRecord } from '../../../src/core/records/schemas/boot.ts'
import { assertPresent } from '../../../src/base/assert.ts'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { putCloudConfig } from '../../../src/node/enrol/cloud-configs.ts'
import { admit, type AdmitOptions, pendingMachines } from '../../../src/node/enrol/admit.ts'
import type { EnrolContext } from '../../../src/node/enrol/context.ts'
import { enrol } from '../../../src/node/enrol/enrol.ts'
import { createCluster } from '../../../src/node/enrol/init.ts'
import { renewCertificate } from '../../../src/node/enrol/issue.ts'
import {
  confirmMembership,
  joinWithNonce,
  joinWithToken,
  type JoinOutcome,
} from '../../../src/node/enrol/join.ts'
import type { MachineFacts } from '../../../src/node/enrol/messages.ts'
import { decideAndCommit } from '../../../src/node/cluster-state/record-access.ts'
import { ClusterKeys, sealKeysForNewVoter } from '../../../src/node/enrol/cluster-keys.ts'
import { authorizeBearer, createToken, deleteToken } from '../../../src/node/enrol/tokens.ts'
import type { KeyPair } from '../../../src/ports/crypto.ts'
import {
  crypto,
  entropy,
  factsOf,
  idOf,
  joinDeps,
  makeCluster,
  nonceFor,
  recordMachine,
  type Cluster,
  revoke,
} from './fixture.ts'

const hourMs = 3_600_000

async function tokenFor(cluster: Cluster, uses = 1): Promise<string> {
  const request = { scope: 'machine', roleCeiling: 'voter', uses, lifetimeMs: hourMs } as const
  return (await createToken(cluster.context, cluster.init.files.caCertificatePem, request)).text
}

const addressesOf = (cluster: Cluster) => [{ host: '127.0.0.1', port: cluster.port }]

async function join(
  cluster: Cluster,
  token: string,
  facts: MachineFacts,
  key?: KeyPair,
): Promise<JoinOutcome> {
  const ownKey = key ?? (await crypto.generateKey())
  return joinWithToken(joinDeps, token, { addresses: addressesOf(cluster), key: ownKey, facts })
}

async function boot(
  cluster: Cluster,
  nonce: string,
  facts: MachineFacts,
  key?: KeyPair,
  onPending?: (machineId: string) => void,
): Promise<JoinOutcome> {
  const ownKey = key ?? (await crypto.generateKey())
  const input = {
    addresses: addressesOf(cluster),
    key: ownKey,
    facts,
    ...(onPending && { onPending }),
  }
  return joinWithNonce(joinDeps, { nonce, pin: pinOf(cluster) }, input)
}

/** The hash of the CA's key. A machine that joins sends its secret only to a server whose CA has this key. */
const pinOf = ({ init }: Cluster): string => crypto.keyHashOf(init.files.caCertificatePem)

const admissionOf = async (cluster: Cluster, facts: MachineFacts) => {
  const { items } = await cluster.access.range(
    { key: keyspace.admissions.key(idOf(facts)) },
    'local',
  )
  return items[0] === undefined ? undefined : keyspace.admissions.read(items[0])?.value
}

const codesOf = async (cluster: Cluster): Promise<string[]> =>
  (await cluster.events()).flatMap(({ code }) => (code === '' ? [] : [code]))

t.test('a node whose clock is known to be wrong tells new machines the right time', async (t) => {
  const cluster = await makeCluster(t)
  const token = await tokenFor(cluster, 2)
  const clockAheadMs = 365 * 24 * hourMs
  const clockCondition = {
    type: 'ClockInSync',
    status: false,
    reason: 'ClockAhead',
    message: '',
  } as const
  const { machineId: id } = cluster.context
  const conditions = [{ ...clockCondition, sinceMs: 1, clockAheadMs }]
  await recordMachine(cluster, factsOf(1), 'a'.repeat(64), 'ready', { id, conditions })
  const correctMs = cluster.context.clock.wallMs()
  cluster.shiftWall(clockAheadMs)
  const newToken = await tokenFor(cluster)
  const { wallMs } = await join(cluster, newToken, factsOf(2))
  t.ok(Math.abs(wallMs - correctMs) < 60_000)
  // According to the wrong clock, the token that was created before the shift has expired.
  await t.rejects(join(cluster, token, factsOf(3)), { code: 'JGD_TOKEN_EXPIRED' })
})

t.test('a single-use token lets only one machine join', async (t) => {
  const cluster = await makeCluster(t)
  const token = await tokenFor(cluster)
  const facts = factsOf(1)
  const key = await crypto.generateKey()
  const { files, wallMs } = await join(cluster, token, facts, key)
  t.equal(files.machineId, idOf(facts))
  t.equal(files.clusterId, cluster.init.clusterId)
  t.equal(files.roleCeiling, 'voter')
  t.ok(Math.abs(wallMs - cluster.context.clock.wallMs()) < 60_000)
  const certificate = await crypto.readCertificate(
    files.certificatePem,
    cluster.init.files.caCertificatePem,
  )
  t.match(certificate, { machineId: idOf(facts), clusterId: files.clusterId, keyHash: key.keyHash })
  t.match(await admissionOf(cluster, facts), { state: 'joined', by: 'token', keyHash: key.keyHash })

  t.match(
    await join(cluster, token, facts, key),
    { files: { machineId: idOf(facts) } },
    'the same machine may retry the join',
  )
  await t.rejects(join(cluster, token, factsOf(2)), { code: 'JGD_TOKEN_USED_UP' })
  t.same(await codesOf(cluster), ['JGD_TOKEN_USED_UP'])
})

t.test('if two machines race for the last use of a token, only one joins', async (t) => {
  const cluster = await makeCluster(t)
  const token = await tokenFor(cluster)
  const { context } = cluster
  let winner: JoinOutcome | undefined
  // The other machine joins between this enrolment's reads and its transaction.
  const store: EnrolContext['store'] = {
    range: (request, consistency) => context.store.range(request, consistency),
    transact: async (transaction) => {
      winner ??= await join(cluster, token, factsOf(2))
      return context.store.transact(transaction)
    },
  }
  const parsedToken = parseToken(token)
  const proof = {
    kind: 'token',
    id: parsedToken?.id ?? '',
    secret: parsedToken?.secret ?? '',
  } as const
  const csrPem = await crypto.createCsr(await crypto.generateKey(), 'joining')
  const secondEnrolment = enrol(
    { ...context, store },
    { proof, csrPem, facts: factsOf(1) },
    '127.0.0.1',
  )
  await t.rejects(secondEnrolment, { code: 'JGD_TOKEN_USED_UP' })
  t.equal(winner?.files.machineId, idOf(factsOf(2)))
  t.equal(await admissionOf(cluster, factsOf(1)), undefined)
})

t.test('a wrong, an expired and a deleted token are refused', async (t) => {
  const cluster = await makeCluster(t)
  const token = await tokenFor(cluster)
  const parsed = parseToken(token)
  if (parsed === undefined) throw new Error('a token')
  const invalidToken = formatToken({ ...parsed, secret: '0'.repeat(64) })
  await t.rejects(join(cluster, invalidToken, factsOf(1)), { code: 'JGD_TOKEN_INVALID' })
  cluster.shiftWall(hourMs + 1)
  await t.rejects(join(cluster, token, factsOf(1)), { code: 'JGD_TOKEN_EXPIRED' })
  await deleteToken(cluster.context, parsed.id)
  await t.rejects(join(cluster, token, factsOf(1)), { code: 'JGD_TOKEN_INVALID' })
  await t.rejects(join(cluster, cluster.init.adminToken, factsOf(1)), { code: 'JGD_USAGE' })
  const expected = ['JGD_TOKEN_INVALID', 'JGD_TOKEN_EXPIRED', 'JGD_TOKEN_INVALID']
  t.same((await codesOf(cluster)).toSorted(), expected.toSorted())
  const text = JSON.stringify(await cluster.events())
  t.notOk(text.includes(parsed.secret), 'no event holds the secret')
})

t.test('the secret is not sent to a server that fails the CA pin check', async (t) => {
  const cluster = await makeCluster(t)
  const impostor = await makeCluster(t, 'sticky', 'impostor')
  const token = await tokenFor(cluster)
  const addresses = [{ host: '127.0.0.1', port: impostor.port }]
  const input = { addresses, key: await crypto.generateKey(), facts: factsOf(1) }
  await t.rejects(joinWithToken(joinDeps, token, input), { code: 'JGD_PIN_MISMATCH' })
  t.same(impostor.received, [])
})

t.test(
  'a server fails the CA pin check if it presents our CA with a leaf that the CA did not sign',
  async (t) => {
    const cluster = await makeCluster(t)
    const impostor = await makeCluster(t, 'sticky', 'impostor')
    const { createServer } = await import('node:tls')
    const { files } = impostor.init
    const server = createServer({
      key: files.privateKeyPem,
      cert: files.certificatePem + cluster.init.files.caCertificatePem,
    })
    t.teardown(() => server.close())
    const port = await new Promise<number>((resolve) => {
      server.listen(0, '127.0.0.1', () => resolve((server.address() as { port: number }).port))
    })
    const addresses = [{ host: '127.0.0.1', port }]
    const input = { addresses, key: await crypto.generateKey(), facts: factsOf(1) }
    const token = await tokenFor(cluster)
    await t.rejects(joinWithToken(joinDeps, token, input), { code: 'JGD_PIN_MISMATCH' })
  },
)

t.test('a blank machine waits for an operator once, and later rejoins by itself', async (t) => {
  const cluster = await makeCluster(t)
  const facts = factsOf(3)
  const firstKey = await crypto.generateKey()
  const secondKey = await crypto.generateKey()
  let admitting: Promise<unknown> | undefined
  const approveOnce = (id: string): void => {
    t.equal(id, idOf(facts))
    admitting ??= (async () => {
      t.match(await pendingMachines(cluster.access), [{ machineId: idOf(facts), state: 'pending' }])
      await admit(cluster.context, idOf(facts), { keyHash: firstKey.keyHash })
    })()
  }
  const nonce = await nonceFor(cluster, facts)
  const first = await boot(cluster, nonce, facts, firstKey, approveOnce)
  t.equal(first.files.roleCeiling, 'worker')
  // `sticky`: the approval remains valid when the machine boots again.
  t.match(await admissionOf(cluster, facts), { state: 'joined', by: 'nonce', sticky: true })
  t.same(await pendingMachines(cluster.access), [])

  await recordMachine(cluster, facts, firstKey.keyHash, 'ready')
  // The nonce changes every second.
  cluster.shiftWall(1000)
  const secondNonce = await nonceFor(cluster, facts)
  await t.rejects(boot(cluster, secondNonce, facts, secondKey), { code: 'JGD_MACHINE_LIVE' })
  await recordMachine(cluster, facts, firstKey.keyHash, 'lost')
  await boot(cluster, secondNonce, facts, secondKey)
  t.match(await admissionOf(cluster, facts), { state: 'joined', keyHash: secondKey.keyHash })
})

const emptyDisk = { name: 'sda', bytes: 8e9, status: 'empty', reason: '' } as const
const ext4Disk = { ...emptyDisk, status: 'unusable', reason: 'is not empty: ext4' } as const

t.test('a machine admitted with a disk may vote, and needs approval for a new key', async (t) => {
  const cluster = await makeCluster(t)
  const facts = { ...factsOf(21), disks: [emptyDisk] }
  const admitWithDisk = (): void => {
    void admit(cluster.context, idOf(facts), { disk: {} })
  }
  const key = await crypto.generateKey()
  const nonce = await nonceFor(cluster, facts)
  const first = await boot(cluster, nonce, facts, key, admitWithDisk)
  t.match(first, { disk: {}, files: { roleCeiling: 'voter' } })
  const repeated = await boot(cluster, nonce, facts, key)
  t.match(repeated, { disk: {} }, 'a retry after a lost response gets the same result')

  // The power was cut before the machine had its state on the disk, so it boots with a new key. Advance the clock to
  // get a new nonce.
  cluster.shiftWall(1000)
  const pendingIds: string[] = []
  const second = await boot(cluster, await nonceFor(cluster, facts), facts, undefined, (id) => {
    pendingIds.push(id)
    void admit(cluster.context, idOf(facts))
  })
  t.not(pendingIds.length, 0, 'the new key could belong to an impostor')
  t.match(second, { disk: {}, files: { roleCeiling: 'voter' } })

  // From now on the key is on the disk, so a different key means either an impostor or a lost disk.
  const { keyHash } = await crypto.importKey(second.files.privateKeyPem)
  await recordMachine(cluster, facts, keyHash, 'lost', { durable: true })
  cluster.shiftWall(1000)
  let pending = ''
  const admitLater = (id: string): void => {
    pending = id
    void admit(cluster.context, idOf(facts))
  }
  const replaced = await boot(cluster, await nonceFor(cluster, facts), facts, undefined, admitLater)
  t.equal(pending, idOf(facts))
  t.same(replaced.disk, { ownDiskOnly: true }, "the machine's own disk may just be slow to appear")

  cluster.shiftWall(1000)
  const useOther = (): void => {
    void admit(cluster.context, idOf(facts), { disk: {} })
  }
  const renewed = await boot(cluster, await nonceFor(cluster, facts), facts, undefined, useOther)
  t.same(renewed.disk, {}, 'an operator has allowed another disk')
})

t.test('admitting a stale request does not revoke the key of a recovered machine', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const facts = factsOf(27)
  const onDisk = await crypto.generateKey()
  await boot(cluster, await nonceFor(cluster, facts), facts, onDisk)
  await admit(cluster.context, idOf(facts), { roleCeiling: 'voter' })
  await recordMachine(cluster, facts, onDisk.keyHash, 'lost', { durable: true })

  // The file system is damaged, so the machine enrols with a new key. Then an operator repairs the file system.
  cluster.shiftWall(1000)
  const proof = { nonce: await nonceFor(cluster, facts), pin: pinOf(cluster) }
  const restart = new AbortController()
  const input = { addresses: addressesOf(cluster), key: await crypto.generateKey(), facts }
  const onPending = (): void => restart.abort()
  await t.rejects(joinWithNonce(joinDeps, proof, { ...input, onPending, signal: restart.signal }))
  await recordMachine(cluster, facts, onDisk.keyHash, 'ready', { durable: true })

  await t.rejects(admit(cluster.context, idOf(facts)), { code: 'JGD_MACHINE_LIVE' })
  t.match(await admissionOf(cluster, facts), { state: 'joined', keyHash: onDisk.keyHash })
})

t.test(
  'a machine rejoins when its disk returns, even if another key was admitted meanwhile',
  async (t) => {
    const cluster = await makeCluster(t, 'auto')
    const facts = factsOf(26)
    const onDisk = await crypto.generateKey()
    const confirm = async (): Promise<JoinOutcome | undefined> => {
      cluster.shiftWall(1000)
      const proof = { nonce: await nonceFor(cluster, facts), pin: pinOf(cluster) }
      const input = { addresses: addressesOf(cluster), key: onDisk, facts }
      const { isNew, outcome } = await confirmMembership(joinDeps, proof, input, idOf(facts))
      return isNew ? outcome : undefined
    }
    await boot(cluster, await nonceFor(cluster, facts), facts, onDisk)
    t.equal(await confirm(), undefined, 'the cluster knows the key')

    cluster.shiftWall(1000)
    await boot(cluster, await nonceFor(cluster, facts), facts)
    const secondConfirmation = await confirm()
    t.equal(secondConfirmation?.files.machineId, idOf(facts))
    const { keyHash } = await crypto.importKey(secondConfirmation?.files.privateKeyPem ?? '')
    t.not(keyHash, onDisk.keyHash)
    t.match(await admissionOf(cluster, facts), { state: 'joined', keyHash })

    await revoke(cluster.context, idOf(facts))
    t.ok(await confirm(), 'the machine rejoins even after it was removed')
  },
)

t.test('if a machine has its key on disk, its containers cannot use its boot nonce', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const facts = factsOf(25)
  const key = await crypto.generateKey()
  await boot(cluster, await nonceFor(cluster, facts), facts, key)
  cluster.shiftWall(1000)
  const nonce = await nonceFor(cluster, facts)
  const joinWithKey = (ownKey: KeyPair): Promise<JoinOutcome> => {
    const input = { addresses: addressesOf(cluster), key: ownKey, facts }
    return joinWithNonce(joinDeps, { nonce, pin: pinOf(cluster), isMember: true }, input)
  }
  await t.rejects(joinWithKey(await crypto.generateKey()), { code: 'JGD_KEY_UNKNOWN' })
  t.match(await admissionOf(cluster, facts), { keyHash: key.keyHash }, 'nothing has changed')
  await joinWithKey(key)
  await t.rejects(boot(cluster, nonce, facts), { code: 'JGD_NONCE_REUSED' })
})

t.test('the profile of a machine says whether it may use a disk and vote', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const putProfile = async (name: string, settings: Partial<ProfileRecord>): Promise<void> => {
    const then = [keyspace.profiles.put({ v: 1, name, ...settings }, name)]
    await cluster.access.transact({ compare: [], then, otherwise: [] })
  }
  const start = async (facts: MachineFacts, onPending?: () => void): Promise<JoinOutcome> => {
    cluster.shiftWall(1000)
    return boot(cluster, await nonceFor(cluster, facts), facts, undefined, onPending)
  }
  const [worker, voter, old] = [31, 32, 33].map((n) => ({
    ...factsOf(n),
    serial: `S${n}`,
    disks: [emptyDisk],
  })) as [MachineFacts, MachineFacts, MachineFacts]
  t.match(await start(old), { disk: undefined, files: { roleCeiling: 'worker' } })
  await putProfile('default', { disk: true, labels: { rack: '7' } })
  await putProfile('voters', { serials: ['S32', 'S33'], voter: true })

  t.match(await start(worker), { disk: {}, files: { roleCeiling: 'worker' } })
  t.match(await admissionOf(cluster, worker), { profileLabels: { rack: '7' } })
  t.match(
    await start(old),
    { disk: {}, files: { roleCeiling: 'worker' } },
    'a machine that has already joined as a worker does not wait for an operator',
  )

  let waited = false
  const joined = await start(voter, () => {
    waited = true
    void admit(cluster.context, idOf(voter))
  })
  t.ok(waited, 'only an operator admits voters')
  t.match(joined, { disk: {}, files: { roleCeiling: 'voter' } })

  const inMemory = { ...factsOf(34), serial: 'S32', disks: [] }
  t.match(
    await start(inMemory),
    { files: { roleCeiling: 'worker' } },
    'a machine without a disk may not vote',
  )
})

for (const policy of ['auto', 'approve'] as const) {
  t.test(`disk=no withdraws the permission to use a disk, with the policy ${policy}`, async (t) => {
    const cluster = await makeCluster(t, policy)
    const facts = { ...factsOf(36), disks: [emptyDisk] }
    const bootWith = async (disk: boolean, options: AdmitOptions = {}): Promise<JoinOutcome> => {
      const then = [keyspace.profiles.put({ v: 1, name: 'default', disk }, 'default')]
      await cluster.access.transact({ compare: [], then, otherwise: [] })
      cluster.shiftWall(1000)
      const onPending = (): void => void admit(cluster.context, idOf(facts), options)
      return boot(cluster, await nonceFor(cluster, facts), facts, undefined, onPending)
    }
    t.same((await bootWith(true)).disk, {})
    t.equal((await bootWith(false)).disk, undefined)
    if (policy === 'approve')
      t.same((await bootWith(false, { disk: {} })).disk, {}, 'an operator overrides the profile')
  })
}

t.test('a machine with its key on a disk gets the new labels of its profile', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const facts = factsOf(35)
  const key = await crypto.generateKey()
  await boot(cluster, await nonceFor(cluster, facts), facts, key)
  const profile = { v: 1, name: 'default', labels: { rack: '8' } } as const
  const then = [keyspace.profiles.put(profile, 'default')]
  await cluster.access.transact({ compare: [], then, otherwise: [] })
  cluster.shiftWall(1000)
  const proof = { nonce: await nonceFor(cluster, facts), pin: pinOf(cluster) }
  const input = { addresses: addressesOf(cluster), key, facts }
  t.match(await confirmMembership(joinDeps, proof, input, idOf(facts)), { isNew: false })
  t.match(await admissionOf(cluster, facts), { profileLabels: { rack: '8' }, state: 'joined' })
})

t.test('only an admitted machine gets the cloud-config of its profile', async (t) => {
  const cluster = await makeCluster(t)
  const { context, access } = cluster
  const putProfile = async (name: string, settings: Partial<ProfileRecord>, text: string) => {
    const { compare, put } = await putCloudConfig(context, name, text)
    const profile = keyspace.profiles.put({ v: 1, name, cloudConfigMs: 1, ...settings }, name)
    await access.transact({ compare: [compare], then: [profile, put], otherwise: [] })
  }
  await putProfile('default', {}, '#cloud-config for all')
  await putProfile('special', { serials: ['S42'] }, '#cloud-config with secrets')
  const stored = await access.range(keyspace.cloudConfigs.range, 'local')
  t.notMatch(JSON.stringify(stored.items.map(({ value }) => fromUtf8(value))), 'secrets')

  const start = async (facts: MachineFacts, onPending?: () => void): Promise<JoinOutcome> => {
    cluster.shiftWall(1000)
    return boot(cluster, await nonceFor(cluster, facts), facts, undefined, onPending)
  }
  const worker = factsOf(41)
  const special = { ...factsOf(42), serial: 'S42' }
  const admitOnce = (facts: MachineFacts) => () => void admit(context, idOf(facts))
  t.match(await start(special, admitOnce(special)), { cloudConfig: '#cloud-config with secrets' })
  t.match(await start(worker, admitOnce(worker)), { cloudConfig: '#cloud-config for all' })

  // An attacker controls the worker, and pretends to be the other machine.
  const liar = { ...worker, serial: 'S42', macs: [...worker.macs, ...special.macs] }
  t.match(await start(liar), { cloudConfig: '#cloud-config for all' })
  t.match(await start(liar), { cloudConfig: '#cloud-config for all' }, 'a later boot gets the same')

  const profile = { v: 1, name: 'special', serials: ['S42'], cloudConfigMs: 1 } as const
  const copied = assertPresent(stored.items[0], 'the record of `default`')
  const then = [
    keyspace.profiles.put({ ...profile, serials: [...profile.serials] }, 'special'),
    { kind: 'put', key: keyspace.cloudConfigs.key('special'), value: copied.value } as const,
  ]
  await access.transact({ compare: [], then, otherwise: [] })
  t.match(
    await start(special),
    { cloudConfig: undefined },
    'a record copied from another profile is not used',
  )
  t.match((await cluster.events()).at(-1), { kind: 'profile.unreadable' })
})

t.test('admission with a disk is refused if the machine has no empty disk', async (t) => {
  const cluster = await makeCluster(t)
  const facts = { ...factsOf(22), disks: [ext4Disk] }
  let refusal: Promise<unknown> | undefined
  const joined = await boot(cluster, await nonceFor(cluster, facts), facts, undefined, () => {
    refusal ??= admit(cluster.context, idOf(facts), { disk: {} }).catch(async (error: unknown) => {
      t.match(await admissionOf(cluster, facts), { state: 'pending' })
      await admit(cluster.context, idOf(facts))
      return error
    })
  })
  t.match(await refusal, { code: 'JGD_NO_DISK', message: /sda is not empty: ext4/ })
  t.match(joined, { disk: undefined, files: { roleCeiling: 'worker' } })
})

t.test(
  'with netboot-disks=all, machines use an empty disk without operator approval',
  async (t) => {
    const cluster = await makeCluster(t, 'auto')
    const { clusterSettings } = keyspace
    const { items } = await cluster.access.range({ key: clusterSettings.key('cluster') }, 'local')
    const settings = clusterSettings.read(items[0]!)!.value
    const then = [clusterSettings.put({ ...settings, netbootDisks: 'all' }, 'cluster')]
    await cluster.access.transact({ compare: [], then, otherwise: [] })
    const withDisk = { ...factsOf(23), disks: [emptyDisk] }
    const withoutEmptyDisk = { ...factsOf(24), disks: [ext4Disk] }
    t.match(await boot(cluster, await nonceFor(cluster, withDisk), withDisk), {
      disk: {},
      files: { roleCeiling: 'worker' },
    })
    t.match(await boot(cluster, await nonceFor(cluster, withoutEmptyDisk), withoutEmptyDisk), {
      disk: undefined,
      files: { roleCeiling: 'worker' },
    })
  },
)

t.test('a machine whose UUID or network card changed boots again after `admit`', async (t) => {
  const before = factsOf(20)
  for (const [change, after] of [
    ['UUID', { ...before, uuid: factsOf(21).uuid }],
    ['network card', { ...before, macs: factsOf(21).macs }],
  ] as const) {
    const cluster = await makeCluster(t)
    const admitWhenPending = (id: string): void => {
      void admit(cluster.context, machineId(id))
    }
    const first = await boot(
      cluster,
      await nonceFor(cluster, before),
      before,
      undefined,
      admitWhenPending,
    )
    await recordMachine(cluster, before, crypto.keyHashOf(first.files.certificatePem), 'lost')
    const pendingIds: string[] = []
    const admitAgain = (id: string): void => {
      pendingIds.push(id)
      admitWhenPending(id)
    }
    await boot(cluster, await nonceFor(cluster, after), after, undefined, admitAgain)
    t.not(pendingIds.length, 0, `${change}: an operator decides`)
    // The nonce changes every second.
    cluster.shiftWall(1000)
    await boot(cluster, await nonceFor(cluster, after), after)
  }
})

t.test('a worker that is later allowed to vote can become a voter immediately', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const facts = factsOf(12)
  const key = await crypto.generateKey()
  await boot(cluster, await nonceFor(cluster, facts), facts, key)
  await recordMachine(cluster, facts, key.keyHash, 'ready')
  await admit(cluster.context, idOf(facts), { roleCeiling: 'voter' })
  t.match(await admissionOf(cluster, facts), { state: 'joined', roleCeiling: 'voter' })
  const { machines } = keyspace
  const { items } = await cluster.access.range({ key: machines.key(idOf(facts)) }, 'local')
  t.match(machines.read(items[0]!)?.value, { status: 'ready', roleCeiling: 'voter' })
})

t.test('a captured nonce is useless with another key', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const facts = factsOf(4)
  const nonce = await nonceFor(cluster, facts)
  const key = await crypto.generateKey()
  await boot(cluster, nonce, facts, key)
  await t.rejects(boot(cluster, nonce, facts), { code: 'JGD_NONCE_REUSED' })
  await boot(cluster, nonce, facts, key)
  t.match(await admissionOf(cluster, facts), { keyHash: key.keyHash })
  const alarm = (await cluster.events()).find(({ code }) => code === 'JGD_NONCE_REUSED')
  t.match(alarm, { severity: 'alarm', machine: idOf(facts) })
})

t.test(
  'only the nonce of a machine that may change to a VLAN is valid on another link',
  async (t) => {
    const cluster = await makeCluster(t, 'auto')
    const facts = factsOf(5)
    const onFirstLink = { ...facts, address: '10.9.9.9' }
    const nonce = await nonceFor(cluster, onFirstLink, true)
    const bind = ([mac = '']: readonly string[]) => {
      const { address } = facts
      const binding = { v: 1, mac, address, subnet: '127.0.0.0/8', boundMs: 0, seenMs: 0 } as const
      const then = [keyspace.bindingsByAddress.put(binding, address)]
      return cluster.access.transact({ compare: [], then, otherwise: [] })
    }
    await bind(factsOf(6).macs)
    await t.rejects(boot(cluster, nonce, facts), { code: 'JGD_NONCE_INVALID' }, 'another card')
    await bind(facts.macs)
    const captured = await nonceFor(cluster, onFirstLink)
    await t.rejects(boot(cluster, captured, facts), { code: 'JGD_NONCE_INVALID' }, 'no VLAN')
    await boot(cluster, nonce, facts)
    t.match(await admissionOf(cluster, facts), { state: 'joined' })
  },
)

t.test('an expired, forged or foreign nonce is refused', async (t) => {
  const cluster = await makeCluster(t, 'auto')
  const facts = factsOf(5)
  const nonce = await nonceFor(cluster, facts)
  const invalid = { code: 'JGD_NONCE_INVALID' }
  await t.rejects(boot(cluster, nonce, factsOf(6)), invalid)
  await t.rejects(boot(cluster, nonce, { ...facts, uuid: factsOf(6).uuid }), invalid)
  const nonceOfOtherAddress = await nonceFor(cluster, { ...facts, address: '10.9.9.9' })
  await t.rejects(boot(cluster, nonceOfOtherAddress, facts), invalid)
  const flipped = nonce.slice(0, -1) + (nonce.endsWith('0') ? '1' : '0')
  await t.rejects(boot(cluster, flipped, facts), invalid)
  cluster.shiftWall(600_001)
  await t.rejects(boot(cluster, nonce, facts), invalid)
})

t.test(
  'if a pending request is deleted, the machine can repeat it with its old nonce',
  async (t) => {
    const cluster = await makeCluster(t)
    const facts = factsOf(5)
    const proof = { kind: 'nonce', nonce: await nonceFor(cluster, facts) } as const
    const csrPem = await crypto.createCsr(await crypto.generateKey(), 'joining')
    const ask = () => enrol(cluster.context, { proof, csrPem, facts }, facts.address)
    await ask()
    cluster.shiftWall(48 * hourMs)
    const then = [{ kind: 'delete', key: keyspace.admissions.key(idOf(facts)) } as const]
    await cluster.access.transact({ compare: [], then, otherwise: [] })
    t.match(await ask(), { state: 'pending' })
    t.match(await pendingMachines(cluster.access), [{ machineId: idOf(facts) }])
  },
)

t.test('two machines with the same UUID get different ids', async (t) => {
  const cluster = await makeCluster(t)
  const token = await tokenFor(cluster, 2)
  const facts = factsOf(7)
  const twin = { ...factsOf(7), macs: ['52:54:00:99:99:99'] }
  const first = await join(cluster, token, facts)
  const second = await join(cluster, token, twin)
  t.equal(first.files.machineId, idOf(facts))
  // The id is `jangadamac` in hex, followed by the MAC address.
  t.equal(second.files.machineId, '6a616e676164616d6163525400999999')
})

t.test('a machine is admitted only with the expected key', async (t) => {
  const cluster = await makeCluster(t)
  const facts = factsOf(8)
  const nonce = await nonceFor(cluster, facts)
  const pending = Promise.withResolvers<string>()
  const joining = boot(cluster, nonce, facts, undefined, pending.resolve)
  await pending.promise
  await t.rejects(admit(cluster.context, idOf(factsOf(9))), { code: 'JGD_NOT_FOUND' })
  await t.rejects(admit(cluster.context, idOf(facts), { keyHash: '0'.repeat(64) }), {
    code: 'JGD_CONFLICT',
  })
  await admit(cluster.context, idOf(facts))
  await joining
})

t.test('a machine can renew its certificate only with its admitted key', async (t) => {
  const cluster = await makeCluster(t)
  const facts = factsOf(10)
  const key = await crypto.generateKey()
  await join(cluster, await tokenFor(cluster), facts, key)
  const { clusterId, files } = cluster.init
  const peer = {
    keyHash: key.keyHash,
    machineId: idOf(facts),
    roleCeiling: 'voter' as const,
    clusterId,
    remoteAddress: '127.0.0.1',
  }
  cluster.shiftWall(200 * 24 * hourMs)
  const csrPem = await crypto.createCsr(key, 'renewing')
  const renewal = { csrPem, addresses: ['127.0.0.1'] }
  const { certificatePem } = await renewCertificate(cluster.context, peer, renewal)
  const certificate = await crypto.readCertificate(certificatePem, files.caCertificatePem)
  t.ok(
    (certificate?.notAfterMs ?? 0) > cluster.context.clock.wallMs(),
    'renewal works long after the last certificate expired',
  )
  const other = await crypto.createCsr(await crypto.generateKey(), 'renewing')
  const unknown = { code: 'JGD_KEY_UNKNOWN' }
  const swap = renewCertificate(cluster.context, peer, { ...renewal, csrPem: other })
  await t.rejects(swap, unknown)
  await revoke(cluster.context, idOf(facts))
  await t.rejects(renewCertificate(cluster.context, peer, renewal), unknown)
})

t.test('a new voter gets the cluster keys, and can decrypt them', async (t) => {
  const cluster = await makeCluster(t)
  const facts = factsOf(11)
  const key = await crypto.generateKey()
  await join(cluster, await tokenFor(cluster), facts, key)
  const holder = new ClusterKeys({ machineId: idOf(facts), key, store: cluster.access, crypto })
  t.equal(await holder.ca(), undefined, 'the machine has no CA key before it becomes a voter')
  await t.rejects(holder.requireCa(), { code: 'JGD_NOT_LEADER' })
  await decideAndCommit(cluster.access, () => sealKeysForNewVoter(cluster.context, idOf(facts)))
  t.same(await holder.ca(), await cluster.context.clusterKeys.ca())
  t.same(await holder.nonceKey(), await cluster.context.clusterKeys.nonceKey())
  const { items } = await cluster.access.range({ key: '/', rangeEnd: '0' }, 'local')
  const everything = items.map(({ value }) => Buffer.from(value).toString('latin1')).join('\n')
  t.notMatch(everything, /PRIVATE KEY/, 'no private key is in the store in clear text')
})

t.test('the first admin token gives access to the API; an altered token does not', async (t) => {
  const cluster = await makeCluster(t)
  const { adminToken } = cluster.init
  t.match(await authorizeBearer(cluster.context, adminToken, 'admin'), { scope: 'admin' })
  const changed = adminToken.slice(0, -1) + (adminToken.endsWith('0') ? '1' : '0')
  await t.rejects(authorizeBearer(cluster.context, changed, 'read'), { code: 'JGD_TOKEN_INVALID' })
  await t.rejects(authorizeBearer(cluster.context, 'hello', 'read'), {
    code: 'JGD_UNAUTHENTICATED',
  })
  const { items } = await cluster.access.range({ key: '/', rangeEnd: '0' }, 'local')
  const secret = parseToken(adminToken)?.secret ?? ''
  const containsSecret = items.some(({ value }) => Buffer.from(value).includes(secret))
  t.notOk(containsSecret, "the store holds only the secret's hash")
})

t.test('two clusters share no keys and no ids', async (t) => {
  const cluster = await makeCluster(t)
  const { clock } = cluster.context
  const settings = { voters: 1, admission: 'sticky', status: 'full', featureLevel: 1 } as const
  const input = { machineId: cluster.context.machineId, facts: factsOf(1), settings }
  const other = await createCluster({ crypto, clock, entropy }, input)
  t.not(other.clusterId, cluster.init.clusterId)
  t.not(other.files.privateKeyPem, cluster.init.files.privateKeyPem)
  const { certificatePem } = other.files
  const { caCertificatePem } = cluster.init.files
  t.equal(await crypto.readCertificate(certificatePem, caCertificatePem), undefined)
})

t.test('machines that use a token at the same time get exactly its uses', async (t) => {
  const cluster = await makeCluster(t)
  const { id, secret } = parseToken(await tokenFor(cluster, 12))!
  const requests = await Promise.all(
    Array.from({ length: 18 }, async (_, at) => ({
      proof: { kind: 'token', id, secret } as const,
      csrPem: await crypto.createCsr(await crypto.generateKey(), 'joining'),
      facts: factsOf(at + 1),
    })),
  )
  const outcomes = await Promise.all(
    requests.map((request) =>
      enrol(cluster.context, request, '127.0.0.1').then(
        ({ state }) => state,
        ({ code }: { code: string }) => code,
      ),
    ),
  )
  const countOf = (outcome: string): number => outcomes.filter((each) => each === outcome).length
  t.same(['admitted', 'JGD_TOKEN_USED_UP', 'JGD_OVERLOADED'].map(countOf), [12, 4, 2])
})
