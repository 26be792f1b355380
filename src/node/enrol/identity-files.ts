/**
 * A machine's identity on its own disk. Only root may read the directory (`Disk` creates files with mode 0600),
 * because one of these files is the private key, and the key is the identity.
 */
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import {
  clusterId,
  isMachineId,
  machineId,
  type ClusterId,
  type MachineId,
} from '../../base/ids.ts'
import * as Type from 'typebox'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import type { Crypto, KeyPair } from '../../ports/crypto.ts'
import { type Disk, DiskError, replaceFile } from '../../ports/files/disk.ts'
import { peerSchema, type Peer } from './messages.ts'

export interface IdentityFiles {
  readonly clusterId: ClusterId
  readonly machineId: MachineId
  /** The highest role that this machine may have. */
  readonly roleCeiling: 'worker' | 'voter'
  readonly privateKeyPem: string
  readonly certificatePem: string
  readonly caCertificatePem: string
}

export const identityPath = 'identity.json'
const nextIdentityPath = 'identity-next.json'
export const keyPath = 'machine-key.pem'
const certificatePath = 'machine-cert.pem'
const caCertificatePath = 'ca.pem'
const peersPath = 'peers.json'

/** Maximum number of stored peers. No cluster has this many Raft members. */
const peersMax = 64

const identitySchema = Type.Object({
  v: Type.Literal(1),
  clusterId: Type.String({ pattern: '^[0-9a-f]{32}$' }),
  machineId: Type.String({ pattern: '^[0-9a-f]{32}$' }),
  roleCeiling: Type.Union([Type.Literal('worker'), Type.Literal('voter')]),
})
const nextIdentitySchema = Type.Object({
  ...identitySchema.properties,
  privateKeyPem: Type.String(),
  certificatePem: Type.String(),
  caCertificatePem: Type.String(),
})
type NextIdentity = Type.Static<typeof nextIdentitySchema>
const peersSchema = Type.Object({
  v: Type.Literal(1),
  peers: Type.Array(peerSchema, { maxItems: peersMax }),
})
const isIdentity = schemaGuard(identitySchema)
const isNextIdentity = schemaGuard(nextIdentitySchema)
const isPeersFile = schemaGuard(peersSchema)

/**
 * If an identity already exists, the whole new identity is first written to `identity-next.json`. Otherwise a power
 * cut could leave the new key with the old certificate.
 */
export async function writeIdentity(disk: Disk, files: IdentityFiles): Promise<void> {
  if (!(await disk.exists(identityPath))) return writeFiles(disk, files)
  await replaceFile(disk, nextIdentityPath, json({ v: 1, ...files }))
  await finishIdentityChange(disk)
}

/** Completes any interrupted `writeIdentity`. Rejects with JGD_STATE_DIR when `identity-next.json` is damaged. */
export async function finishIdentityChange(disk: Disk): Promise<void> {
  if (!(await exists(disk, nextIdentityPath))) return
  const next = await readJson(disk, nextIdentityPath)
  if (!isNextIdentity(next)) throw damagedFileError(nextIdentityPath)
  await writeFiles(disk, next)
  await disk.remove(nextIdentityPath)
  await disk.syncDirectory('')
}

/** `identity.json` is written last: while it is absent, this machine belongs to no cluster. */
async function writeFiles(disk: Disk, files: Omit<NextIdentity, 'v'>): Promise<void> {
  await replaceFile(disk, keyPath, utf8(files.privateKeyPem))
  await replaceFile(disk, certificatePath, utf8(files.certificatePem))
  await replaceFile(disk, caCertificatePath, utf8(files.caCertificatePem))
  const { clusterId: cluster, machineId: machine, roleCeiling } = files
  const identity = { v: 1, clusterId: cluster, machineId: machine, roleCeiling }
  await replaceFile(disk, identityPath, json(identity))
}

/** Stores the certificate of a new CA. */
export const writeCaCertificate = (disk: Disk, caCertificatePem: string): Promise<void> =>
  replaceFile(disk, caCertificatePath, utf8(caCertificatePem))

/** Stores the new certificate after a renewal. */
export const writeCertificate = (disk: Disk, certificatePem: string): Promise<void> =>
  replaceFile(disk, certificatePath, utf8(certificatePem))

/** Undefined when this machine belongs to no cluster. Rejects with JGD_STATE_DIR when a file is damaged. */
export async function readIdentity(disk: Disk): Promise<IdentityFiles | undefined> {
  if (!(await exists(disk, identityPath))) return undefined
  const identity = await readJson(disk, identityPath)
  if (!isIdentity(identity) || !isMachineId(identity.machineId))
    throw damagedFileError(identityPath)
  return {
    clusterId: clusterId(identity.clusterId),
    machineId: machineId(identity.machineId),
    roleCeiling: identity.roleCeiling,
    privateKeyPem: await readText(disk, keyPath),
    certificatePem: await readText(disk, certificatePath),
    caCertificatePem: await readText(disk, caCertificatePath),
  }
}

/** Stores the addresses at which this machine finds the cluster after a restart, without DHCP or DNS. */
export const writePeers = (disk: Disk, peers: readonly Peer[]): Promise<void> =>
  replaceFile(disk, peersPath, json({ v: 1, peers: peers.slice(0, peersMax) }))

/** Empty when no peers are stored yet. Rejects with JGD_STATE_DIR when the file is damaged. */
export async function readPeers(disk: Disk): Promise<readonly Peer[]> {
  if (!(await disk.exists(peersPath))) return []
  const value = await readJson(disk, peersPath)
  if (!isPeersFile(value)) throw damagedFileError(peersPath)
  return value.peers
}

/**
 * Returns this machine's key. A new key is stored before it is used: a machine that stops while it joins
 * comes back with the same key, and the cluster recognizes it.
 */
export async function loadOrCreateKey(disk: Disk, crypto: Crypto): Promise<KeyPair> {
  if (await disk.exists(keyPath)) return crypto.importKey(await readText(disk, keyPath))
  const key = await crypto.generateKey()
  await replaceFile(disk, keyPath, utf8(key.privateKeyPem))
  return key
}

const json = (value: unknown): Uint8Array => utf8(`${JSON.stringify(value, undefined, 2)}\n`)

/**
 * Like `disk.exists`, but throws a helpful error if the state directory is not accessible. This is the first disk
 * access of every command.
 */
async function exists(disk: Disk, path: string): Promise<boolean> {
  try {
    return await disk.exists(path)
  } catch (cause) {
    const reason = cause instanceof DiskError ? cause.reason : undefined
    if (reason !== 'EACCES' && reason !== 'ENOTDIR') throw cause
    throw new JangadaError('JGD_STATE_DIR', `cannot enter the state directory: ${reason}`, {
      hint: reason === 'EACCES' ? 'use sudo' : 'give a directory as --state-dir',
      cause,
    })
  }
}

async function readText(disk: Disk, path: string): Promise<string> {
  try {
    return fromUtf8(await disk.readFile(path))
  } catch (cause) {
    throw damagedFileError(path, cause)
  }
}

async function readJson(disk: Disk, path: string): Promise<unknown> {
  const text = await readText(disk, path)
  try {
    return JSON.parse(text) as unknown
  } catch (cause) {
    throw damagedFileError(path, cause)
  }
}

const damagedFileError = (path: string, cause?: unknown): JangadaError =>
  new JangadaError('JGD_STATE_DIR', `${path} in the state directory cannot be read`, {
    hint: 'restore it, or empty the state directory and join again',
    cause,
  })
