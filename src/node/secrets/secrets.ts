/**
 * Secrets that unit files reference by name. Each is encrypted for the CA's key, which every voter holds. So
 * any node can store a secret, and a voter decrypts it for a machine whose unit references it.
 */
import {
  bytesEqual,
  concat,
  fromBase64,
  fromUtf8,
  toBase64,
  utf8,
} from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { legoSecrets } from '../../base/network/lego.ts'
import { loginFormat, parseUsers } from '../../base/network/logins.ts'
import { acmeAccount, hosts, placements, secrets } from '../../core/records/keyspace.ts'
import type { CaCertificateRecord, SecretRecord } from '../../core/records/schemas/trust.ts'
import {
  checkMachineMayReadSecret,
  findLoginFault,
  unknownSecretError,
} from '../../core/trust/secret-access.ts'
import { parseContainerUnit } from '../../core/units/container-unit.ts'
import { readProjectOfUnit } from '../cluster-state/unit-owner.ts'
import { putEvent } from '../cluster-state/events.ts'
import { listAll, listRecords } from '../cluster-state/follow.ts'
import {
  decideAndCommit,
  readLocalRecord,
  readRecord,
  timeSlicedReader,
  unchanged,
} from '../cluster-state/record-access.ts'
import { grantsAccess } from '../cluster-state/startable-units.ts'
import { readCa } from '../enrol/ca.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { readUnit } from '../cluster-state/units.ts'

/** A generous limit. This many secrets use at most 90 MB of the store. */
const secretsMax = 1000

type Context = Pick<EnrolContext, 'store' | 'clock' | 'entropy' | 'crypto'>

export interface SecretChange {
  /** Undefined keeps the current value. */
  readonly value: Uint8Array | undefined
  /**
   * The allowlist: see `parseAllowlistEntry`. Undefined keeps the current one; for a new secret, it allows every unit.
   */
  readonly units: readonly string[] | undefined
  /** The Compose project that owns the secret. If omitted, the secret no longer belongs to any project. */
  readonly project?: string
  /** Whether the secret already has this value. If so, `changedMs` stays the same and no unit restarts. */
  readonly isStoredValue?: (value: Uint8Array) => Promise<boolean>
  /** Whether the leader restarts the units that use the secret when its value changes. The default is no restart. */
  readonly restartsUnits?: (isNewSecret: boolean) => boolean
}

interface SavedSecret {
  readonly record: SecretRecord
  readonly isValueChanged: boolean
  readonly isRestarting: boolean
}

/** Rejects with JGD_NOT_FOUND for a new secret without a value, with JGD_CONFLICT if it would close a route, and with JGD_TOO_MANY. */
export async function saveSecret(
  context: Context,
  name: string,
  { value, units: allowedUnits, project, isStoredValue, restartsUnits }: SecretChange,
): Promise<SavedSecret> {
  const { store, clock } = context
  return decideAndCommit(store, async () => {
    const ca = await readCa(store)
    const newSealed = value && (await sealValue(context, ca.value, name, value))
    const found = await readRecord(store, secrets, name)
    if (found === undefined) await requireCapacity(context)
    const sealed = newSealed ?? found?.value.sealed
    if (sealed === undefined) throw unknownSecretError(name)
    const patterns = allowedUnits ?? found?.value.units
    // The values are compared after `found` is read, so the guard on `found` also detects a stale comparison.
    const isValueChanged =
      value !== undefined && (found === undefined || (await isStoredValue?.(value)) !== true)
    const isRestarting = isValueChanged && restartsUnits?.(found === undefined) === true
    const { restartVersion } = found?.value ?? {}
    const hasUsers = value ? parseUsers(fromUtf8(value)) !== undefined : found?.value.hasUsers
    const record: SecretRecord = {
      v: 1,
      name,
      sealed,
      changedMs: isValueChanged ? clock.wallMs() : (found?.value.changedMs ?? 0),
      ...(restartVersion !== undefined && { restartVersion }),
      // Use the time: a counter would repeat its numbers after the secret was removed and stored again.
      ...(isRestarting && {
        restartVersion: Math.max(clock.wallMs(), (restartVersion ?? 0) + 1),
      }),
      ...(hasUsers && { hasUsers }),
      ...(patterns && { units: [...patterns] }),
      ...(project !== undefined && { project }),
    }
    if (value !== undefined && !hasUsers) await requireNoLogin(context, record)
    const message =
      newSealed === undefined
        ? `the units that may use the secret ${name} were changed`
        : `the secret ${name} was ${found === undefined ? 'created' : isValueChanged ? 'changed' : 'set to the same value'}`
    const event = putEvent(context, { kind: 'secret.set', severity: 'info', message })
    // The guard on the CA ensures that the stored secret is encrypted for the current CA, even during a concurrent
    // rotation.
    const compare = [unchanged(secrets.key(name), found), unchanged(ca.key, ca)]
    const then = [secrets.put(record, name), event]
    return { value: { record, isValueChanged, isRestarting }, compare, then }
  })
}

/** A project's own secret never changes, so its deployment checks it. */
async function requireNoLogin(context: Context, secret: SecretRecord): Promise<void> {
  if (secret.project !== undefined) return
  for (const { value } of await listRecords(timeSlicedReader(context), hosts, 'local')) {
    const route = value.routes?.find(({ login }) => login === secret.name)
    if (route === undefined) continue
    if (findLoginFault({ ...value, ...route }, secret.name, secret)?.kind !== 'malformed') continue
    const message = `the secret ${secret.name} is the login of ${value.host}, and the value is no list of users`
    throw new JangadaError('JGD_CONFLICT', message, { hint: loginFormat })
  }
}

async function requireCapacity({ store }: Context): Promise<void> {
  const { items } = await listAll(store, secrets.range, 'local', { keysOnly: true })
  if (items.length < secretsMax) return
  throw new JangadaError('JGD_TOO_MANY', `the cluster has ${secretsMax} secrets already`, {
    hint: 'jangada secret ls shows which units use them; remove the others: jangada secret rm NAME',
  })
}

export async function deleteSecret(context: Context, name: string): Promise<void> {
  const message = `the secret ${name} was removed`
  const event = putEvent(context, { kind: 'secret.removed', severity: 'info', message })
  await decideAndCommit(context.store, async () => {
    const found = await readRecord(context.store, secrets, name)
    if (found === undefined) throw unknownSecretError(name)
    const then = [{ kind: 'delete', key: found.key } as const, event]
    return { value: undefined, compare: [unchanged(found.key, found)], then }
  })
}

export interface SecretRequest {
  readonly unit: string
  readonly name: string
}

/**
 * Decrypts a secret for `machineId`, which the caller has verified. Only the cluster's records decide whether
 * that machine may read it. Rejects with JGD_NOT_LEADER when this machine does not hold the CA's key, with
 * JGD_FORBIDDEN, and with JGD_NOT_FOUND.
 */
export async function openSecret(
  { store, clusterKeys: keys }: Pick<EnrolContext, 'store' | 'clusterKeys'>,
  machineId: string,
  { unit, name }: SecretRequest,
): Promise<Uint8Array> {
  await keys.requireCa()
  const placement = await readRecord(store, placements, machineId, unit)
  // Local reads are enough here, because the linearizable read above has brought this machine's copy up to date.
  const unitRecord = await readUnit(store, unit, { machine: machineId })
  const record = await readSealed(store, name)
  const parsed = unitRecord && parseContainerUnit(unit, unitRecord.value.file)
  const spec = parsed?.ok === true ? parsed.spec : undefined
  const refusal = checkMachineMayReadSecret({
    unit,
    project: await readProjectOfUnit(store, {
      name: unit,
      job: spec?.job?.job,
      project: spec?.project,
    }),
    job: spec?.job?.job,
    name,
    isPlaced: grantsAccess(placement?.value),
    unitSecrets: spec?.secrets ?? [],
    record,
  })
  if (refusal !== undefined) throw refusal
  const value = record && (await openValue(keys, record.sealedAs, record.sealed))
  if (value !== undefined) return value
  throw new JangadaError('JGD_NOT_FOUND', `the secret ${name} cannot be decrypted`, {
    hint: `store it again: jangada secret set ${name}`,
  })
}

/** The record of a secret, with the name for which its value was sealed. */
async function readSealed(store: EnrolContext['store'], name: string) {
  if (name === legoSecrets.account) {
    const account = await readLocalRecord(store, acmeAccount, 'account')
    return account && { name, sealed: account.value.sealed, sealedAs: account.key }
  }
  const found = await readLocalRecord(store, secrets, name)
  return found && { ...found.value, sealedAs: name }
}

export interface SecretComparison {
  readonly name: string
  readonly value: Uint8Array
  /** True if a user with the scope `admin` sent the value. Workers cannot set it: they may not request comparisons. */
  readonly isFromAdmin?: boolean
}

/**
 * Whether a secret has this value. Secrets outside Compose projects are compared only if `isFromAdmin` is set.
 * Otherwise the result is false, so that other users cannot guess them with this call. Rejects with JGD_NOT_LEADER when
 * this machine does not hold the CA's key.
 */
export async function compareSecret(
  { store, clusterKeys: keys }: Pick<EnrolContext, 'store' | 'clusterKeys'>,
  { name, value, isFromAdmin = false }: SecretComparison,
): Promise<boolean> {
  await keys.requireCa()
  const record = (await readRecord(store, secrets, name))?.value
  if (record === undefined || (record.project === undefined && !isFromAdmin)) return false
  const stored = await openValue(keys, name, record.sealed)
  return stored !== undefined && bytesEqual(stored, value)
}

/** Undefined if `sealValue` has sealed it for another name or another cluster. Rejects like `ClusterKeys.decrypt`. */
export async function openValue(
  keys: EnrolContext['clusterKeys'],
  name: string,
  sealed: string,
): Promise<Uint8Array | undefined> {
  const box = fromBase64(sealed)
  const plain = box && (await keys.decrypt(box))
  return plain && valueFor(name, plain)
}

/**
 * The encrypted text begins with the name of the secret. So nobody can give other units access by copying the
 * record to another name: the copy cannot be opened. Other records use their key as the name, which no secret can have.
 */
export async function sealValue(
  { crypto }: Pick<Context, 'crypto'>,
  { certificatePem }: CaCertificateRecord,
  name: string,
  value: Uint8Array,
): Promise<string> {
  const plain = concat([namePrefixOf(name), value])
  return toBase64(await crypto.seal(crypto.publicKeyOf(certificatePem), plain))
}

const namePrefixOf = (name: string): Uint8Array => utf8(`${name}\0`)

function valueFor(name: string, plain: Uint8Array): Uint8Array | undefined {
  const { length } = namePrefixOf(name)
  return fromUtf8(plain.subarray(0, length)) === `${name}\0` ? plain.subarray(length) : undefined
}
