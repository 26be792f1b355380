import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { clusterId, machineId } from '../../../src/base/ids.ts'
import {
  loadOrCreateKey,
  readIdentity,
  readPeers,
  writeCertificate,
  writeIdentity,
  writePeers,
  type IdentityFiles,
} from '../../../src/node/enrol/identity-files.ts'
import { nodeCrypto } from '../../../src/platform/crypto/crypto.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { replaceFile } from '../../../src/ports/files/disk.ts'

const crypto = nodeCrypto()

function openDirectory(t: Test) {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-identity-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  return { directory, disk: directoryDisk(directory) }
}

const filesWith = (privateKeyPem: string): IdentityFiles => ({
  clusterId: clusterId('c'.repeat(32)),
  machineId: machineId('a'.repeat(32)),
  roleCeiling: 'voter',
  privateKeyPem,
  certificatePem: 'certificate\n',
  caCertificatePem: 'authority\n',
})

t.test('an identity is stored completely, and only root can read its key', async (t) => {
  const { directory, disk } = openDirectory(t)
  t.equal(await readIdentity(disk), undefined)
  const key = await loadOrCreateKey(disk, crypto)
  t.equal(await readIdentity(disk), undefined, 'a key without a certificate is not an identity')
  t.same(await loadOrCreateKey(disk, crypto), key, 'a second call returns the same key')
  const files = filesWith(key.privateKeyPem)
  await writeIdentity(disk, files)
  t.same(await readIdentity(disk), files)
  await writeCertificate(disk, 'renewed\n')
  t.same(await readIdentity(disk), { ...files, certificatePem: 'renewed\n' })
  t.equal(statSync(path.join(directory, 'machine-key.pem')).mode & 0o777, 0o600)
})

t.test('the list of peers survives a restart', async (t) => {
  const { disk } = openDirectory(t)
  t.same(await readPeers(disk), [])
  const peers = [{ machineId: 'a'.repeat(32), address: '10.0.0.1:7382' }]
  await writePeers(disk, peers)
  t.same(await readPeers(disk), peers)
})

t.test('damaged files are reported, and never treated as an empty directory', async (t) => {
  const { disk } = openDirectory(t)
  await writeIdentity(disk, filesWith('key'))
  await disk.remove('ca.pem')
  await t.rejects(readIdentity(disk), { code: 'JGD_STATE_DIR' })
  for (const torn of ['', '{"v":1', '{"v":2}', '{"v":1,"clusterId":"x"}']) {
    await replaceFile(disk, 'identity.json', utf8(torn))
    await t.rejects(readIdentity(disk), { code: 'JGD_STATE_DIR' })
    await replaceFile(disk, 'peers.json', utf8(torn))
    await t.rejects(readPeers(disk), { code: 'JGD_STATE_DIR' })
  }
})
