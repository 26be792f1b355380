/** CA rotations with real keys and the real store. */
import t, { type Test } from 'tap'
import { fromBase64, fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { rebootIfNonceIsRefused } from '../../../src/daemon/boot/nonce.ts'
import { decideAndCommit, readRecord } from '../../../src/node/cluster-state/record-access.ts'
import { readCa } from '../../../src/node/enrol/ca.ts'
import { joinWithNonce, joinWithToken, type JoinOutcome } from '../../../src/node/enrol/join.ts'
import type { MachineFacts } from '../../../src/node/enrol/messages.ts'
import { decryptRegistryLogin, saveRegistry } from '../../../src/node/enrol/registries.ts'
import { encryptSecretsAgain, rotateCa } from '../../../src/node/enrol/rotate-ca.ts'
import { ClusterKeys, sealKeysForNewVoter } from '../../../src/node/enrol/cluster-keys.ts'
import { createToken } from '../../../src/node/enrol/tokens.ts'
import { saveSecret } from '../../../src/node/secrets/secrets.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import type { KeyPair } from '../../../src/ports/crypto.ts'
import {
  type Cluster,
  crypto,
  factsOf,
  idOf,
  joinDeps,
  makeCluster,
  nonceFor,
  revoke,
  silent,
} from './fixture.ts'

const registry = 'registry.example.com'
const login = { username: 'ci', password: 'correct horse' }

/** A cluster whose first machine is a Raft member, as after `jangada init`. */
async function startCluster(t: Test, admission?: 'approve' | 'auto'): Promise<Cluster> {
  const cluster = await makeCluster(t, admission)
  await addMember(cluster, 1, cluster.context.machineId)
  return cluster
}

async function addMember({ access }: Cluster, memberId: number, machineId: string): Promise<void> {
  const member = { v: 1, memberId, machineId, address: '', incarnation: '', addedMs: 1 } as const
  const then = [keyspace.members.put(member, String(memberId))]
  await access.transact({ compare: [], then, otherwise: [] })
}

async function tokenFor({ context }: Cluster): Promise<string> {
  const { certificatePem } = (await readCa(context.store)).value
  const request = {
    scope: 'machine',
    roleCeiling: 'voter',
    uses: 1,
    lifetimeMs: 3_600_000,
  } as const
  return (await createToken(context, certificatePem, request)).text
}

const inputOf = ({ port }: Cluster, facts: MachineFacts, key: KeyPair) => ({
  addresses: [{ host: '127.0.0.1', port }],
  key,
  facts,
})

const joinWith = (
  cluster: Cluster,
  token: string,
  facts: MachineFacts,
  key: KeyPair,
): Promise<JoinOutcome> => joinWithToken(joinDeps, token, inputOf(cluster, facts, key))

const rotate = ({ context }: Cluster) => rotateCa(context, { force: false })

t.test(
  'secrets stay readable throughout a rotation, and afterwards the old key cannot read them',
  async (t) => {
    const cluster = await startCluster(t)
    const { context, access } = cluster
    /** Returns what was encrypted: the name of the secret, a zero byte and the value. */
    const readSecret = async (): Promise<string> => {
      const record = await readRecord(access, keyspace.secrets, 'password')
      const plain = await context.clusterKeys.decrypt(fromBase64(record?.value.sealed ?? '')!)
      return fromUtf8(plain!)
    }
    await saveRegistry(context, registry, login)
    await saveSecret(context, 'password', { value: utf8('hunter2'), units: undefined })
    const { key: stolen } = await context.clusterKeys.requireCa()
    for (const _ of [1, 2]) {
      t.same(await rotate(cluster), { isNewRotation: true })
      t.same(await decryptRegistryLogin(context, registry), login)
      t.equal(await readSecret(), 'password\0hunter2')
      const secondRotation = rotateCa(context, { force: true })
      await t.rejects(
        secondRotation,
        { code: 'JGD_CONFLICT' },
        'a second rotation would lose the secrets',
      )
      await encryptSecretsAgain(context)
      await encryptSecretsAgain(context)
      t.same(await decryptRegistryLogin(context, registry), login)
      t.equal(await readSecret(), 'password\0hunter2')
    }
    const sealed = (await readRecord(access, keyspace.secrets, 'password'))?.value.sealed ?? ''
    t.equal(await crypto.unseal(stolen, fromBase64(sealed)!), undefined)
  },
)

t.test('simultaneous requests to rotate the CA cause one rotation', async (t) => {
  const cluster = await startCluster(t)
  const outcomes = await Promise.all([rotate(cluster), rotate(cluster), rotate(cluster)])
  t.equal(outcomes.filter(({ isNewRotation }) => isNewRotation).length, 1)
  t.equal((await readCa(cluster.access)).value.previous?.length, 1)
  const { certificatePem } = (await readCa(cluster.access)).value
  t.equal((await cluster.context.clusterKeys.requireCa()).certificatePem, certificatePem)
})

t.test('a machine that becomes a voter during a rotation gets the new keys', async (t) => {
  const cluster = await startCluster(t)
  const { context, access } = cluster
  const facts = factsOf(1)
  const key = await crypto.generateKey()
  await joinWith(cluster, await tokenFor(cluster), facts, key)
  await addMember(cluster, 2, idOf(facts))
  let hasSealed = false
  const store = {
    range: access.range,
    transact: async (transaction: Parameters<typeof access.transact>[0]) => {
      // The rotation has listed the machines that get the new keys, but has not committed its transaction yet.
      if (!hasSealed) {
        hasSealed = true
        await decideAndCommit(access, () => sealKeysForNewVoter(context, idOf(facts)))
      }
      return access.transact(transaction)
    },
  }
  t.same(await rotateCa({ ...context, store }, { force: false }), { isNewRotation: true })
  const voter = new ClusterKeys({ machineId: idOf(facts), key, store: access, crypto })
  t.equal(
    (await voter.requireCa()).key.keyHash,
    (await context.clusterKeys.requireCa()).key.keyHash,
  )

  await revoke(context, idOf(facts))
  await encryptSecretsAgain(context)
  await rotate(cluster)
  await t.rejects(
    voter.requireCa(),
    { code: 'JGD_NOT_LEADER' },
    'a removed machine gets no new key',
  )
  t.equal(await voter.nonceKey(), undefined)
})

t.test('a machine joins with a token from before a rotation, and trusts the new CA', async (t) => {
  const cluster = await startCluster(t)
  const token = await tokenFor(cluster)
  await rotate(cluster)
  const { files } = await joinWith(cluster, token, factsOf(1), await crypto.generateKey())
  t.equal(files.caCertificatePem, (await readCa(cluster.access)).value.certificatePem)
})

t.test(
  'a nonce from before a rotation admits no new machine, but stays valid for a pending machine',
  async (t) => {
    const cluster = await startCluster(t, 'approve')
    const { context, init } = cluster
    const pin = crypto.keyHashOf(init.files.caCertificatePem)
    const facts = factsOf(1)
    const key = await crypto.generateKey()
    const nonce = await nonceFor(cluster, facts)
    // This nonce stands in for a forged one: an attacker with the old key could still create it after the rotation.
    const forged = await nonceFor(cluster, factsOf(2))
    const stop = new AbortController()
    let pendingResponses = 0
    const waiting = joinWithNonce(
      joinDeps,
      { nonce, pin },
      {
        ...inputOf(cluster, facts, key),
        signal: stop.signal,
        onPending: () => {
          pendingResponses += 1
          if (pendingResponses === 1) void rotate(cluster)
          if (pendingResponses === 3) stop.abort()
        },
      },
    )
    await t.rejects(waiting, { code: 'JGD_SHUTTING_DOWN' }, 'the old nonce was not refused')
    t.equal((await readCa(context.store)).value.previous?.length, 1)
    const thief = inputOf(cluster, factsOf(2), await crypto.generateKey())
    await t.rejects(joinWithNonce(joinDeps, { nonce: forged, pin }, thief), {
      code: 'JGD_NONCE_INVALID',
    })
  },
)

t.test('a blank machine that boots during a rotation joins with a new nonce', async (t) => {
  const cluster = await startCluster(t, 'auto')
  const pin = crypto.keyHashOf(cluster.init.files.caCertificatePem)
  const facts = factsOf(1)
  const nonce = await nonceFor(cluster, facts)
  await rotate(cluster)
  const input = inputOf(cluster, facts, await crypto.generateKey())
  const withoutNonce = { nonce, pin, newNonce: async () => undefined }
  await t.rejects(joinWithNonce(joinDeps, withoutNonce, input), { code: 'JGD_NONCE_INVALID' })
  const boot = { nonce, pin, newNonce: () => nonceFor(cluster, facts) }
  const { files } = await joinWithNonce(joinDeps, boot, input)
  t.equal(files.machineId, idOf(facts))
})

t.test('a blank machine reboots if its boot node has also forgotten its boot', async (t) => {
  const cluster = await startCluster(t, 'auto')
  const pin = crypto.keyHashOf(cluster.init.files.caCertificatePem)
  const facts = factsOf(1)
  let nonce = await nonceFor(cluster, facts)
  await rotate(cluster)
  const input = inputOf(cluster, facts, await crypto.generateKey())
  const join = () => joinWithNonce(joinDeps, { nonce, pin, newNonce: async () => undefined }, input)
  const reboot = async () => {
    nonce = await nonceFor(cluster, facts)
  }
  const clock: Clock = { ...joinDeps.clock, after: (_, fire) => joinDeps.clock.after(0, fire) }
  const options = { clock, log: silent, signal: new AbortController().signal, reboot }
  t.equal(await rebootIfNonceIsRefused(join, options), undefined)
  t.equal((await rebootIfNonceIsRefused(join, options))?.files.machineId, idOf(facts))
  const failure = new Error('no reboot helps')
  await t.rejects(
    rebootIfNonceIsRefused(() => Promise.reject(failure), options),
    failure,
  )
})

t.test(
  'a machine that repeats an old nonce does not keep other refusals from being logged',
  async (t) => {
    const cluster = await startCluster(t)
    const { refusals } = cluster.context
    const message = 'refused'
    const remoteAddress = '10.0.0.2'
    for (let times = 0; times < 20; times += 1) {
      await refusals.refuse({ code: 'JGD_NONCE_INVALID', message, remoteAddress })
    }
    await refusals.refuse({ code: 'JGD_NONCE_REUSED', message, remoteAddress })
    const codes = (await cluster.events()).map(({ code }) => code)
    t.equal(codes.filter((code) => code === 'JGD_NONCE_INVALID').length, 1)
    t.ok(codes.includes('JGD_NONCE_REUSED'))
  },
)

t.test('a rotation that would leave no copy of the new key is refused', async (t) => {
  const cluster = await startCluster(t)
  const { context, access } = cluster
  const before = await readCa(access)
  const admission = await readRecord(access, keyspace.admissions, context.machineId)
  const asWorker = { ...admission!.value, roleCeiling: 'worker' } as const
  const then = [keyspace.admissions.put(asWorker, context.machineId)]
  await access.transact({ compare: [], then, otherwise: [] })
  const refused = { code: 'JGD_CONFLICT', hint: /jangada machine admit --voter/ }
  await t.rejects(rotateCa(context, { force: true }), refused)
  t.same(await readCa(access), before)
  t.equal((await context.clusterKeys.requireCa()).certificatePem, before.value.certificatePem)
})
