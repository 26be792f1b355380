/**
 * The receivers of notifications. The URL of a webhook is a credential, like an SMTP password. So all settings are
 * sealed (encrypted with the CA's public key), as registry credentials are. Any node can store the settings, but only a
 * voter can decrypt them.
 */
import * as Type from 'typebox'
import { fromBase64, fromUtf8, toBase64, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { defaultNotificationBytes } from '../../core/alerts/formats.ts'
import type { ReceiverRecord } from '../../core/records/schemas/alert.ts'
import { deliveries, receivers } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import { type EventWriter, putEvent } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  readRecord,
  type RecordReader,
  unchanged,
} from '../cluster-state/record-access.ts'
import { readCa } from '../enrol/ca.ts'
import type { EnrolContext } from '../enrol/context.ts'
import type { StoreAccess } from '../replica/store-access.ts'

/** The number of receivers is limited, because the leader sends to all of them at the same time. */
export const receiversMax = 16

const namePattern = /^[a-z0-9][a-z0-9_.-]{0,62}$/
const url = (description: string) => Type.String({ maxLength: 4096, description })
/** A bare address. The pattern keeps out line breaks, and commas that would add recipients. */
const address = Type.String({ maxLength: 254, pattern: '^[^\\s@,;:<>()"]+@[^\\s@,;:<>()"]+$' })
const maxBytes = Type.Optional(
  Type.Integer({
    minimum: defaultNotificationBytes,
    description: `The size limit of a notification. The default is ${defaultNotificationBytes}.`,
  }),
)

export const receiverSettingsSchema = Type.Union(
  [
    Type.Object({
      kind: Type.Enum(['webhook', 'slack'], {
        description: "`webhook` gets the payload of Alertmanager's webhooks.",
      }),
      url: url('An http or https URL. It may contain a user and a password. No response shows it.'),
      maxBytes,
    }),
    Type.Object({
      kind: Type.Literal('email'),
      url: url('`smtp://HOST[:587]` for STARTTLS, or `smtps://HOST[:465]`.'),
      login: Type.Optional(
        Type.Object({
          username: Type.String({ minLength: 1, maxLength: 256 }),
          password: Type.String({ minLength: 1, maxLength: 1024 }),
        }),
      ),
      from: address,
      to: Type.Array(address, { minItems: 1, maxItems: 16 }),
      maxBytes,
    }),
  ],
  { title: 'ReceiverSettings' },
)
export type ReceiverSettings = Type.Static<typeof receiverSettingsSchema>

type Context = EventWriter &
  Pick<EnrolContext, 'crypto'> & {
    readonly store: Pick<StoreAccess, 'range' | 'transact' | 'view'>
  }

/**
 * Adds a receiver, or replaces its settings. Its pending notifications are then sent with the new settings.
 * Rejects with JGD_BAD_REQUEST or JGD_TOO_MANY.
 */
export async function saveReceiver(
  context: Context,
  name: string,
  settings: ReceiverSettings,
): Promise<ReceiverRecord> {
  const { store, crypto, clock } = context
  requireValid(name, settings)
  // The sealed content includes the receiver's name, so that the settings cannot be reused for another receiver.
  const plain = utf8(JSON.stringify({ name, settings: withoutUnknownFields(settings) }))
  return commitAndAwaitApplied(store, async () => {
    const ca = await readCa(store)
    const all = await listRecords(store, receivers, 'linearizable')
    const found = all.find(({ value }) => value.name === name)
    if (found === undefined && all.length >= receiversMax) {
      throw new JangadaError(
        'JGD_TOO_MANY',
        `a cluster can have at most ${receiversMax} receivers`,
        {
          hint: 'remove one: jangada alert receiver rm NAME',
        },
      )
    }
    const sealed = toBase64(await crypto.seal(crypto.publicKeyOf(ca.value.certificatePem), plain))
    const { kind } = settings
    const recipients = kind === 'email' ? settings.to : []
    const record: ReceiverRecord = {
      v: 1,
      name,
      kind,
      recipients,
      changedMs: clock.wallMs(),
      sealed,
    }
    const verb = found === undefined ? 'added' : 'changed'
    const message = `the receiver ${name} (${kind}) was ${verb}`
    return {
      value: record,
      compare: [unchanged(ca.key, ca), unchanged(receivers.key(name), found)],
      then: [
        receivers.put(record, name),
        putEvent(context, { kind: `receiver.${verb}`, severity: 'info', message }),
      ],
    }
  })
}

function withoutUnknownFields(settings: ReceiverSettings): ReceiverSettings {
  const common = { url: settings.url, ...(settings.maxBytes && { maxBytes: settings.maxBytes }) }
  if (settings.kind !== 'email') return { kind: settings.kind, ...common }
  const { kind, login, from, to } = settings
  const known = login && { login: { username: login.username, password: login.password } }
  return { kind, ...common, from, to, ...known }
}

/** The errors never quote the URL, because it is a credential. */
function requireValid(name: string, settings: ReceiverSettings): void {
  if (!namePattern.test(name)) {
    throw new JangadaError('JGD_BAD_REQUEST', 'the name of the receiver is not valid', {
      hint: 'use up to 63 lower-case letters, digits, "-", "_" and ".", such as "ops"',
    })
  }
  const parsed = URL.parse(settings.url)
  if (settings.kind !== 'email') {
    if (parsed?.protocol === 'https:' || parsed?.protocol === 'http:') return
    throw new JangadaError('JGD_BAD_REQUEST', 'the URL of the webhook is not valid', {
      hint: 'it must begin with https:// or http://',
    })
  }
  if (parsed !== null && /^smtps?:\/\/[^/@?#]+\/?$/.test(settings.url)) return
  throw new JangadaError('JGD_BAD_REQUEST', 'the URL of the SMTP server is not valid', {
    hint: 'use smtp://HOST[:PORT] or smtps://HOST[:PORT], and give the user name and the password separately',
  })
}

/** The receiver's pending notifications are dropped. Rejects with JGD_NOT_FOUND. */
export function deleteReceiver(context: Context, name: string): Promise<void> {
  return commitAndAwaitApplied(context.store, async () => {
    const found = await requireReceiver(context.store, name)
    const message = `the receiver ${name} was removed`
    return {
      value: undefined,
      compare: [unchanged(found.key, found)],
      then: [
        { kind: 'delete', key: found.key },
        { kind: 'delete', key: deliveries.key(name) },
        putEvent(context, { kind: 'receiver.removed', severity: 'info', message }),
      ],
    }
  })
}

/** Rejects with JGD_NOT_FOUND. */
export async function requireReceiver(
  store: RecordReader,
  name: string,
): Promise<Stored<ReceiverRecord>> {
  const isName = namePattern.test(name)
  const found = isName ? await readRecord(store, receivers, name) : undefined
  if (found !== undefined) return found
  // Do not quote an invalid name: it may be a secret URL that the user passed as the name by mistake.
  throw new JangadaError(
    'JGD_NOT_FOUND',
    `there is no receiver ${isName ? name : 'with this name'}`,
    {
      hint: 'jangada alert receiver ls',
    },
  )
}

/**
 * Decrypts the settings, which works without a quorum. Undefined if the settings were sealed for another key. Rejects
 * with JGD_NOT_LEADER when this machine does not hold the CA's key.
 */
export async function openReceiver(
  { clusterKeys }: Pick<EnrolContext, 'clusterKeys'>,
  { name, sealed }: ReceiverRecord,
): Promise<ReceiverSettings | undefined> {
  const plain = await clusterKeys.decrypt(fromBase64(sealed) ?? new Uint8Array())
  if (plain === undefined) return undefined
  const opened = JSON.parse(fromUtf8(plain)) as { name: string; settings: ReceiverSettings }
  return opened.name === name ? opened.settings : undefined
}
