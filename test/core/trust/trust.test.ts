import t from 'tap'
import { clusterId, machineId } from '../../../src/base/ids.ts'
import { usableUuid } from '../../../src/base/machines/identity.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type {
  AdmissionRecord,
  NonceRecord,
  TokenRecord,
} from '../../../src/core/records/schemas/trust.ts'
import {
  admissionsByMac,
  approve,
  decideAdmission,
  grantDisk,
  isListedKey,
  awaitsOperator,
  admittedRecord,
  pendingRecord,
  type AdmissionRequest,
} from '../../../src/core/trust/admission.ts'
import {
  alternativeNames,
  certificateLifetime,
  renewalReason,
  checkCertificate,
} from '../../../src/core/trust/certificate.ts'
import { machineIdCandidates, newMachineIds } from '../../../src/core/trust/machine-id.ts'
import { decideRedemption } from '../../../src/core/trust/redemption.ts'
import { checkApiToken, checkJoinToken } from '../../../src/core/trust/token-check.ts'
import {
  formatBearer,
  formatToken,
  parseBearer,
  parseToken,
} from '../../../src/core/trust/token-text.ts'

const key = (letter: string): string => letter.repeat(64)
const id = machineId('a'.repeat(32))
const cluster = clusterId('c'.repeat(32))
const macs = ['52:54:00:00:00:01']
const nowMs = 1_000_000
const applicant = {
  machineId: id,
  keyHash: key('1'),
  publicKey: 'AAAA',
  name: 'one',
  macs,
  uuid: '',
  address: '10.0.0.1',
}

const joinedAdmission = (overrides: Partial<AdmissionRecord> = {}): AdmissionRecord => ({
  ...admittedRecord(
    undefined,
    applicant,
    { by: 'nonce', tokenId: '' },
    { roleCeiling: 'worker', sticky: true },
    1,
  ),
  ...overrides,
})
const machine = (status: MachineRecord['status'], keyHash: string): MachineRecord => ({
  v: 1,
  id,
  name: 'one',
  address: '10.0.0.1',
  keyHash,
  metadata: {},
  status,
  statusSinceMs: 1,
  bootId: '',
  cpus: 1,
  memoryBytes: 1,
  roleCeiling: 'worker',
  durable: false,
  version: '',
  featureLevel: 1,
  architecture: 'amd64',
  liveRestore: true,
})
/** A request with a boot nonce and a new key, key 2. (`applicant` has key 1.) */
const requestWithNonce = (overrides: Partial<AdmissionRequest> = {}): AdmissionRequest => ({
  proof: { kind: 'nonce', policy: 'sticky', mayVote: false },
  keyHash: key('2'),
  hardware: { uuid: undefined, macs },
  admission: undefined,
  machine: undefined,
  ...overrides,
})
const requestWithToken = (overrides: Partial<AdmissionRequest> = {}): AdmissionRequest =>
  requestWithNonce({ proof: { kind: 'token', tokenId: 't', roleCeiling: 'voter' }, ...overrides })

t.test('the machine id is the SMBIOS UUID, unless that is unusable', async (t) => {
  const uuid = '4C4C4544-0042-3510-8051-B7C04F4D3732'
  const mac = '52:54:00:12:34:56'
  const byMac = '6a616e676164616d6163525400123456'
  t.same(machineIdCandidates({ uuid, macs: [mac] }), ['4c4c4544004235108051b7c04f4d3732', byMac])
  for (const junk of [
    undefined,
    '',
    'Not Settable',
    '00000000-0000-0000-0000-000000000000',
    'FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF',
    '03000200-0400-0500-0006-000700080009',
    '00020003-0004-0005-0006-000700080009',
    'fefefefe-fefe-fefe-fefe-fefefefefefe',
  ]) {
    t.equal(usableUuid(junk), undefined, String(junk))
    t.same(machineIdCandidates({ uuid: junk, macs: [mac] }), [byMac])
  }
  t.same(machineIdCandidates({ uuid: undefined, macs: [] }), [])
  const cards = {
    uuid: '',
    macs: [mac, '00:00:00:00:00:00', '01:00:5e:00:00:01', '02:00:00:00:00:01'],
  }
  t.same(
    machineIdCandidates(cards),
    [byMac, '6a616e676164616d6163020000000001'],
    'all-zero and multicast addresses are ignored',
  )
  t.same(newMachineIds(cards), [byMac], 'only the main card gives a new id')
})

t.test('a formatted token parses back, and malformed text is rejected', async (t) => {
  const token = {
    use: 'join',
    clusterId: cluster,
    pin: key('b'),
    id: '0123456789abcdef',
    secret: key('d'),
  } as const
  const text = formatToken(token)
  t.match(text, /^J1\.c{32}\.b{64}\.0123456789abcdef\.d{64}$/)
  t.same(parseToken(` ${text}\n`), token)
  for (const bad of ['', 'J1', text.slice(1), `${text}0`, text.replace('J1', 'J2'), `${text}.x`]) {
    t.equal(parseToken(bad), undefined)
  }
  const api = { ...token, use: 'api' } as const
  const credentials = { id: token.id, secret: token.secret }
  t.same(parseBearer(formatBearer(api)), credentials)
  t.same(parseBearer(formatToken(api)), credentials, 'the whole token works as a bearer too')
  t.equal(parseBearer(text), undefined, 'a join token gives no access to the API')
})

t.test('a join token needs the right secret, and must not be expired or used up', async (t) => {
  const record: TokenRecord = {
    v: 1,
    id: 'x',
    secretHash: key('1'),
    pin: key('2'),
    scope: 'machine',
    roleCeiling: 'voter',
    usesLeft: 1,
    expiresMs: nowMs + 1,
    createdMs: 0,
  }
  const decisionFor = (overrides: Partial<TokenRecord>, secretMatches = true) =>
    checkJoinToken({ record: { ...record, ...overrides }, secretMatches, nowMs })
  t.equal(decisionFor({}).kind, 'accepted')
  t.match(decisionFor({}, false), { code: 'JGD_TOKEN_INVALID' })
  t.match(checkJoinToken({ record: undefined, secretMatches: true, nowMs }), {
    code: 'JGD_TOKEN_INVALID',
  })
  t.match(decisionFor({ expiresMs: nowMs }), { code: 'JGD_TOKEN_EXPIRED' })
  t.match(decisionFor({ usesLeft: 0 }), { code: 'JGD_TOKEN_USED_UP' })
  t.match(decisionFor({ scope: 'admin' }), { code: 'JGD_FORBIDDEN' })
  t.match(
    decisionFor({ usesLeft: 0 }, false),
    { code: 'JGD_TOKEN_INVALID' },
    'a wrong secret does not reveal that the token is used up',
  )
})

t.test('each API scope includes the smaller ones', async (t) => {
  const allowed = (scope: TokenRecord['scope'], needed: 'read' | 'deploy' | 'admin'): boolean => {
    const record: TokenRecord = {
      v: 1,
      id: 'x',
      secretHash: key('1'),
      pin: key('2'),
      scope,
      roleCeiling: 'worker',
      usesLeft: 0,
      expiresMs: nowMs + 1,
      createdMs: 0,
    }
    return checkApiToken({ record, secretMatches: true, nowMs }, needed).kind === 'accepted'
  }
  const needs = ['read', 'deploy', 'admin'] as const
  const table = (scope: TokenRecord['scope']) => needs.map((needed) => allowed(scope, needed))
  t.same(table('admin'), [true, true, true])
  t.same(table('deploy'), [true, true, false])
  t.same(table('read'), [true, false, false])
  t.same(table('machine'), [false, false, false])
})

t.test('only one key can redeem a nonce, and it may retry if the response was lost', async (t) => {
  const redeemed: NonceRecord = {
    v: 1,
    keyHash: key('1'),
    machineId: id,
    redeemedMs: 1,
    expiresMs: nowMs,
  }
  const decisionFor = (overrides: Partial<Parameters<typeof decideRedemption>[0]>) =>
    decideRedemption({
      redeemed: undefined,
      keyHash: key('1'),
      isKnownKey: false,
      expiresMs: nowMs + 1,
      nowMs,
      ...overrides,
    })
  t.same(decisionFor({}), { kind: 'redeem' })
  t.same(decisionFor({ redeemed }), { kind: 'repeated' })
  t.match(decisionFor({ redeemed, keyHash: key('2') }), { code: 'JGD_NONCE_REUSED' })
  t.match(decisionFor({ expiresMs: nowMs }), { code: 'JGD_NONCE_INVALID' })
  t.same(
    decisionFor({ expiresMs: nowMs, redeemed }),
    { kind: 'repeated' },
    'a retry succeeds after the nonce has expired',
  )
  t.same(
    decisionFor({ expiresMs: nowMs, isKnownKey: true }),
    { kind: 'repeated' },
    'a known key may retry after the record of the nonce was deleted',
  )
})

t.test(
  'a token admits an unknown machine; with a boot nonce, the admission policy decides',
  async (t) => {
    t.match(decideAdmission(requestWithToken()), { kind: 'admit', roleCeiling: 'voter' })
    const decisionFor = (policy: 'sticky' | 'approve' | 'auto') =>
      decideAdmission(requestWithNonce({ proof: { kind: 'nonce', policy, mayVote: false } })).kind
    t.same(
      [decisionFor('sticky'), decisionFor('approve'), decisionFor('auto')],
      ['wait', 'wait', 'admit'],
    )
  },
)

t.test('after one approval by an operator, a machine rejoins automatically', async (t) => {
  const waiting = pendingRecord(undefined, applicant, nowMs)
  t.ok(awaitsOperator(waiting))
  t.equal(decideAdmission(requestWithNonce({ admission: waiting, keyHash: key('1') })).kind, 'wait')
  const approved = approve(waiting, 'sticky', 'worker', nowMs)
  t.notOk(isListedKey(approved, key('1')), 'an approved machine has not joined yet')
  const first = decideAdmission(requestWithNonce({ admission: approved, keyHash: key('1') }))
  t.match(first, { kind: 'admit', sticky: true })
  const returningMachine = requestWithNonce({
    admission: joinedAdmission(),
    machine: machine('lost', key('1')),
  })
  t.match(decideAdmission(returningMachine), { kind: 'admit', sticky: true })
  const approvedOnce = approve(waiting, 'approve', 'worker', nowMs)
  t.notOk(approvedOnce.sticky)
  t.equal(
    decideAdmission(requestWithNonce({ admission: joinedAdmission({ sticky: false }) })).kind,
    'wait',
  )
})

const defaultDiskPolicy = { profileAllowsDisk: undefined, clusterAllowsDisks: false }
const disksAllowedForAll = { ...defaultDiskPolicy, clusterAllowsDisks: true }

t.test('a worker that reports an empty disk does not become a voter', async (t) => {
  const disks = [{ name: 'sda', bytes: 8e9, status: 'empty', reason: '' } as const]
  t.same(grantDisk(joinedAdmission(), undefined, disks, disksAllowedForAll), { diskPermission: {} })
  t.same(grantDisk(joinedAdmission(), undefined, disks, defaultDiskPolicy), {})
})

t.test('a machine that boots without its disk does not claim another disk', async (t) => {
  const disks = [{ name: 'sdb', bytes: 8e9, status: 'empty', reason: '' } as const]
  const before = { ...machine('lost', key('1')), durable: true }
  const ownDiskOnly = { diskPermission: { ownDiskOnly: true } } as const
  const allowed = joinedAdmission({ diskPermission: {} })
  t.same(grantDisk(allowed, before, disks, defaultDiskPolicy), ownDiskOnly)
  t.same(grantDisk(joinedAdmission(), before, disks, disksAllowedForAll), ownDiskOnly)
  const inMemory = { ...before, durable: false }
  const nextAdmission = joinedAdmission(ownDiskOnly)
  t.same(
    grantDisk(nextAdmission, inMemory, disks, disksAllowedForAll),
    ownDiskOnly,
    'the machine claims no other disk at the next boot either',
  )
  const approved = joinedAdmission({ state: 'approved', diskPermission: {} })
  t.same(
    grantDisk(approved, before, disks, defaultDiskPolicy),
    { diskPermission: {} },
    'after a new approval, the machine may use another disk',
  )
})

t.test('an unknown key cannot take over an offline machine that may vote', async (t) => {
  const admission = joinedAdmission({ roleCeiling: 'voter' })
  for (const policy of ['sticky', 'approve', 'auto'] as const) {
    const proof = { kind: 'nonce', policy, mayVote: false } as const
    const request = requestWithNonce({ proof, admission, machine: machine('lost', key('1')) })
    t.same(decideAdmission(request), { kind: 'wait' }, policy)
  }
})

t.test('a live machine never enrols again under another key', async (t) => {
  const live = { admission: joinedAdmission(), machine: machine('ready', key('1')) }
  t.match(decideAdmission(requestWithNonce(live)), { code: 'JGD_MACHINE_LIVE' })
  t.match(decideAdmission(requestWithToken(live)), { code: 'JGD_MACHINE_LIVE' })
  const auto = { kind: 'nonce', policy: 'auto', mayVote: false } as const
  t.match(decideAdmission(requestWithNonce({ ...live, proof: auto })), { code: 'JGD_MACHINE_LIVE' })
  t.same(decideAdmission(requestWithNonce({ ...live, keyHash: key('1') })), {
    kind: 'already-joined',
  })
  const removedMachine = { admission: joinedAdmission(), machine: machine('left', key('1')) }
  t.match(decideAdmission(requestWithToken(removedMachine)), { kind: 'admit' })
})

t.test('two machines with one UUID: the second gets its id from its MAC address', async (t) => {
  const uuid = '4c4c4544-0042-3510-8051-b7c04f4d3732'
  const other = {
    admission: joinedAdmission({ uuid }),
    hardware: { uuid, macs: ['52:54:00:00:00:99'] },
  }
  t.same(decideAdmission(requestWithNonce(other)), { kind: 'otherHardware' })
  t.same(decideAdmission(requestWithToken(other)), { kind: 'otherHardware' })
})

t.test('a pending key replaces the admitted key only after approval', async (t) => {
  const admitted = joinedAdmission({ sticky: false })
  const other = { ...applicant, keyHash: key('2') }
  const waiting = pendingRecord(admitted, other, nowMs)
  t.ok(
    isListedKey(waiting, key('1')),
    'the admitted key stays valid while the new one waits, so the machine can still boot from its disk',
  )
  t.ok(awaitsOperator(waiting))
  t.equal(decideAdmission(requestWithNonce({ admission: waiting })).kind, 'wait')
  const approved = approve(waiting, 'sticky', 'worker', nowMs)
  t.notOk(isListedKey(approved, key('1')))
  t.match(decideAdmission(requestWithNonce({ admission: approved })), { kind: 'admit' })
})

t.test('a certificate must name the right cluster and machine', async (t) => {
  const claim = { clusterId: cluster, machineId: id }
  t.match(checkCertificate(claim, cluster), { kind: 'ours', machineId: id })
  t.match(checkCertificate(claim, clusterId('d'.repeat(32))), { code: 'JGD_WRONG_CLUSTER' })
  t.match(checkCertificate({ ...claim, machineId: 'jangada CA' }, cluster), {
    code: 'JGD_WRONG_CLUSTER',
  })
  t.match(checkCertificate(claim, cluster, machineId('b'.repeat(32))), { code: 'JGD_KEY_UNKNOWN' })
  t.same(
    alternativeNames(id, 'voter', ['10.0.0.1', 'bank.example', '10.0.0.999', 'fe80::1']).slice(4),
    ['10.0.0.1', 'fe80::1'],
  )
})

t.test('a certificate is renewed before it expires, and when the address changes', async (t) => {
  const dayMs = 86_400_000
  const roleCeiling = 'voter' as const
  const certificate = { ...certificateLifetime(nowMs), roleCeiling, addresses: ['10.0.0.1'] }
  const renewalReasonAfter = (days: number, address = '10.0.0.1') =>
    renewalReason(certificate, { roleCeiling, addresses: [address] }, nowMs + days * dayMs)
  t.equal(renewalReasonAfter(59), undefined)
  t.equal(renewalReasonAfter(61), 'it expires soon')
  t.equal(renewalReasonAfter(425), 'it has expired')
  t.match(renewalReasonAfter(-365), /a clock is or was wrong/)
  t.equal(renewalReasonAfter(1, '10.0.0.2'), 'it does not name 10.0.0.2')
  t.equal(renewalReasonAfter(1, 'n1.example'), undefined, 'certificates hold no host names')
})

t.test('a shared MAC address maps to the admitted machine with the latest request', async (t) => {
  const ownersAfter = (state: AdmissionRecord['state']): string[] => {
    const later = joinedAdmission({ name: 'later', state, requestedMs: nowMs })
    return [...admissionsByMac([later, joinedAdmission()]).values()].map(({ name }) => name)
  }
  t.same(ownersAfter('approved'), ['later'])
  t.same(ownersAfter('pending'), ['one'])
})
