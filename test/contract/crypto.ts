/** Tests that every implementation of `ports/Crypto` must pass. */
import type { Test } from 'tap'
import { fromUtf8, toHex, utf8 } from '../../src/base/encoding/bytes.ts'
import { issuerChain, joinPem } from '../../src/core/trust/ca.ts'
import type { CertificateAuthority, Crypto } from '../../src/ports/crypto.ts'

const clusterId = 'c'.repeat(32)
const machineId = 'a'.repeat(32)
/** Whole seconds, because X.509 dates have one-second resolution. */
const notBeforeMs = Date.UTC(2026, 0, 1)
const notAfterMs = Date.UTC(2026, 3, 1)

const createCa = async (crypto: Crypto): Promise<CertificateAuthority> => {
  const key = await crypto.generateKey()
  const claims = { clusterId, notBeforeMs, notAfterMs }
  return { key, certificatePem: await crypto.createCaCertificate(key, claims) }
}
const issueFor = async (crypto: Crypto, ca: CertificateAuthority, publicKeySpki: Uint8Array) =>
  crypto.issueCertificate(ca, {
    clusterId,
    machineId,
    roleCeiling: 'voter',
    notBeforeMs,
    notAfterMs,
    publicKeySpki,
    alternativeNames: ['10.0.0.1', '::1', 'jangada'],
  })

export function cryptoContract(t: Test, makeFixture: () => Crypto): void {
  t.test('hashes match the test vectors of the standards', (t) => hashes(t, makeFixture()))
  t.test('AES-256-CTR matches the test vector, and decrypts what it has encrypted', async (t) => {
    const crypto = makeFixture()
    const key = new Uint8Array(32)
    t.equal(toHex(crypto.aes256Ctr(key, new Uint8Array(16))), 'dc95c078a2408989ad48a21492842087')
    t.equal(fromUtf8(crypto.aes256Ctr(key, crypto.aes256Ctr(key, utf8('results')))), 'results')
  })
  t.test('a key can be read back from its PEM, and every key is different', (t) =>
    keepsKeys(t, makeFixture()),
  )
  t.test('a certificate request contains its key, and an altered request is refused', (t) =>
    readsRequests(t, makeFixture()),
  )
  t.test('the CA certificate is enough to verify a certificate and read its owner', (t) =>
    readsCertificates(t, makeFixture()),
  )
  t.test('a certificate issued by another CA with the same name is refused', (t) =>
    refusesImpostors(t, makeFixture()),
  )
  t.test(
    'neither the CA certificate nor a machine-issued certificate is accepted as a machine certificate',
    (t) => refusesSigners(t, makeFixture()),
  )
  t.test('an earlier CA certificate can verify certificates issued by the current CA', (t) =>
    followsLinks(t, makeFixture()),
  )
  t.test('the current CA certificate does not verify certificates issued by earlier CAs', (t) =>
    refusesEarlierCas(t, makeFixture()),
  )
  t.test('data sealed for a key opens only with that key', (t) => seals(t, makeFixture()))
}

async function hashes(t: Test, crypto: Crypto): Promise<void> {
  const empty = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'
  t.equal(toHex(crypto.sha256(new Uint8Array())), empty)
  // RFC 4231, test case 2.
  const mac = crypto.hmacSha256(utf8('Jefe'), utf8('what do ya want for nothing?'))
  t.equal(toHex(mac), '5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843')
  t.ok(crypto.constantTimeEqual(utf8('same'), utf8('same')))
  t.notOk(crypto.constantTimeEqual(utf8('same'), utf8('sane')))
  t.notOk(crypto.constantTimeEqual(utf8('same'), utf8('same!')))
}

async function keepsKeys(t: Test, crypto: Crypto): Promise<void> {
  const key = await crypto.generateKey()
  t.same(await crypto.importKey(key.privateKeyPem), key)
  t.equal(key.keyHash, toHex(crypto.sha256(key.publicKeySpki)))
  t.not((await crypto.generateKey()).keyHash, key.keyHash)
  await t.rejects(crypto.importKey('not a key'), { code: 'JGD_STATE_DIR' })
}

async function readsRequests(t: Test, crypto: Crypto): Promise<void> {
  const key = await crypto.generateKey()
  const request = await crypto.createCsr(key, machineId)
  t.same(await crypto.readCsr(request), {
    keyHash: key.keyHash,
    publicKeySpki: key.publicKeySpki,
  })
  const other = await crypto.createCsr(await crypto.generateKey(), machineId)
  const spliced = request.slice(0, request.length / 2) + other.slice(request.length / 2)
  for (const bad of ['', 'nonsense', spliced, request.replace(/[b-y]/, 'z')]) {
    t.equal(await crypto.readCsr(bad), undefined)
  }
}

async function readsCertificates(t: Test, crypto: Crypto): Promise<void> {
  const ca = await createCa(crypto)
  const key = await crypto.generateKey()
  const pem = await issueFor(crypto, ca, key.publicKeySpki)
  t.same(await crypto.readCertificate(pem, ca.certificatePem), {
    clusterId,
    machineId,
    roleCeiling: 'voter',
    keyHash: key.keyHash,
    notBeforeMs,
    notAfterMs,
    addresses: ['10.0.0.1'],
  })
  t.equal(crypto.keyHashOf(pem), key.keyHash)
  t.equal(crypto.keyHashOf(ca.certificatePem), ca.key.keyHash)
}

async function refusesImpostors(t: Test, crypto: Crypto): Promise<void> {
  const ca = await createCa(crypto)
  const impostor = await createCa(crypto)
  const { publicKeySpki } = await crypto.generateKey()
  const forged = await issueFor(crypto, impostor, publicKeySpki)
  t.equal(await crypto.readCertificate(forged, ca.certificatePem), undefined)
  t.equal(await crypto.readCertificate('nonsense', ca.certificatePem), undefined)
}

async function refusesSigners(t: Test, crypto: Crypto): Promise<void> {
  const ca = await createCa(crypto)
  const { certificatePem } = ca
  t.equal(await crypto.readCertificate(certificatePem, certificatePem), undefined)
  const key = await crypto.generateKey()
  const leaf = { key, certificatePem: await issueFor(crypto, ca, key.publicKeySpki) }
  const grandchild = await issueFor(crypto, leaf, (await crypto.generateKey()).publicKeySpki)
  t.equal(await crypto.readCertificate(grandchild, certificatePem), undefined)
}

/**
 * Three successive CAs of one cluster. Each CA signed a link certificate for its successor. `chain` is the last CA's
 * issuer chain. A machine sends it along with its own certificate.
 */
async function rotatedTwice(crypto: Crypto) {
  const first = await createCa(crypto)
  const cas = [first]
  const previous: { certificatePem: string; linkPem: string }[] = []
  while (cas.length < 3) {
    const current = cas.at(-1) ?? first
    const next = await createCa(crypto)
    const claims = { clusterId, notBeforeMs, notAfterMs }
    const linkPem = await crypto.createCaCertificate(next.key, claims, current)
    previous.unshift({ certificatePem: current.certificatePem, linkPem })
    cas.push(next)
  }
  const [, , last = first] = cas
  const chain = issuerChain({ certificatePem: last.certificatePem, previous })
  return { cas, last, chain }
}

async function followsLinks(t: Test, crypto: Crypto): Promise<void> {
  const { cas, last, chain } = await rotatedTwice(crypto)
  const { publicKeySpki, keyHash } = await crypto.generateKey()
  const leaf = await issueFor(crypto, last, publicKeySpki)
  const sent = joinPem([leaf, chain])
  const newestFirst = cas.map(({ key }) => key.keyHash).toReversed()
  t.same(crypto.issuerKeyHashes(sent), newestFirst)
  for (const { certificatePem } of cas) {
    t.equal((await crypto.readCertificate(sent, certificatePem))?.keyHash, keyHash)
  }
  t.same(crypto.issuerKeyHashes(leaf), [], 'a certificate without its chain names no issuers')
  const unrelatedCa = await createCa(crypto)
  t.equal(await crypto.readCertificate(sent, unrelatedCa.certificatePem), undefined)
  const forged = joinPem([await issueFor(crypto, unrelatedCa, publicKeySpki), chain])
  t.same(crypto.issuerKeyHashes(forged), [], 'the chain of another CA is ignored')
  t.equal(await crypto.readCertificate(forged, last.certificatePem), undefined)
}

async function refusesEarlierCas(t: Test, crypto: Crypto): Promise<void> {
  const { cas, last, chain } = await rotatedTwice(crypto)
  const { publicKeySpki } = await crypto.generateKey()
  for (const stolen of cas.slice(0, -1)) {
    const leaf = await issueFor(crypto, stolen, publicKeySpki)
    for (const sent of [leaf, joinPem([leaf, stolen.certificatePem]), joinPem([leaf, chain])]) {
      t.equal(await crypto.readCertificate(sent, last.certificatePem), undefined)
      t.notOk(crypto.issuerKeyHashes(sent).includes(last.key.keyHash))
    }
  }
}

async function seals(t: Test, crypto: Crypto): Promise<void> {
  const key = await crypto.generateKey()
  const other = await crypto.generateKey()
  const sealed = await crypto.seal(key.publicKeySpki, utf8('the nonce key'))
  const opened = await crypto.unseal(key, sealed)
  t.equal(opened && fromUtf8(opened), 'the nonce key')
  t.equal(await crypto.unseal(other, sealed), undefined)
  for (let at = 0; at < sealed.length; at += 7) {
    const altered = sealed.slice()
    altered[at] = (altered[at] as number) ^ 1
    t.equal(await crypto.unseal(key, altered), undefined, `a change of byte ${at} is detected`)
  }
  t.equal(await crypto.unseal(key, sealed.subarray(0, 20)), undefined, 'truncated data is refused')
  t.equal(
    await crypto.unseal(key, sealed.subarray(0, -1)),
    undefined,
    'data that lacks its last byte is refused',
  )
  t.equal((await crypto.unseal(key, await crypto.seal(key.publicKeySpki, utf8(''))))?.length, 0)
}
