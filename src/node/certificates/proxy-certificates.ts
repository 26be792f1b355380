/** Brings the certificates with their keys to the machines that run the managed proxy. */
import * as Type from 'typebox'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { isProxyUnit, proxyPrefix } from '../../base/network/proxy.ts'
import { chooseCertificates } from '../../core/certificates/coverage.ts'
import { certificates, defaultCertificate, placements } from '../../core/records/keyspace.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { follow, type FollowOptions, listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { grantsAccess } from '../cluster-state/startable-units.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { keyPartSchema, secretCallOptions } from '../secrets/calls.ts'
import { openValue } from '../secrets/secrets.ts'
import { defineCall } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { handle, type Handler } from '../wire/handlers.ts'

const retryMs = 1000
/** Stands for the default certificate. No DNS name has parentheses. */
export const defaultCertificateName = '(default)'

const servedSchema = Type.Object({
  /** The chain. */
  certificatePem: Type.String(),
  keyPem: Type.String(),
})
export type ServedCertificate = Type.Static<typeof servedSchema>

const openCall = defineCall({
  name: 'certificate.open',
  callers: 'all',
  request: keyPartSchema,
  response: servedSchema,
  timeoutMs: 2000,
  isPatient: true,
})

export const certificateHandler = (context: EnrolContext): Handler =>
  handle(openCall, (name, { peer }) => openCertificate(context, peer.machineId, name))

/** Asks the voters for a certificate with its key. Rejects like `askForSecret`. */
export const askForCertificate = (forwarder: Forwarder, name: string): Promise<ServedCertificate> =>
  forwarder.callMembers(openCall, name, secretCallOptions)

/** Rejects with JGD_FORBIDDEN. Local reads are up to date afterwards. */
export async function requireProxyOn(
  store: EnrolContext['store'],
  machineId: string,
): Promise<void> {
  const proxies = { under: [machineId], prefix: proxyPrefix }
  const placed = await listRecords(store, placements, 'linearizable', proxies)
  if (!placed.some(({ value }) => isProxyUnit(value.unit) && grantsAccess(value)))
    throw new JangadaError('JGD_FORBIDDEN', 'no proxy is placed on this machine')
}

/**
 * Decrypts a certificate's key for `machineId`, which the caller has verified. Rejects with JGD_NOT_LEADER when this
 * machine does not hold the CA's key, with JGD_FORBIDDEN, and with JGD_NOT_FOUND.
 */
async function openCertificate(
  { store, clusterKeys }: Pick<EnrolContext, 'store' | 'clusterKeys'>,
  machineId: string,
  name: string,
): Promise<ServedCertificate> {
  await clusterKeys.requireCa()
  await requireProxyOn(store, machineId)
  const found =
    name === defaultCertificateName
      ? await readLocalRecord(store, defaultCertificate, 'proxy')
      : await readLocalRecord(store, certificates, name)
  const key = found && (await openValue(clusterKeys, found.key, found.value.sealed))
  if (found === undefined || key === undefined)
    throw new JangadaError(
      'JGD_NOT_FOUND',
      `the certificate ${name} is gone or cannot be decrypted`,
    )
  return { certificatePem: found.value.certificatePem, keyPem: fromUtf8(key) }
}

export interface ProxyCertificatesOptions {
  readonly store: FollowOptions['store']
  /** Asks the voters: `ClusterCore.fetchCertificate`. */
  readonly fetchCertificate: (name: string) => Promise<ServedCertificate>
  readonly clock: Clock
  readonly log: Log
  /** Abort it when no proxy is placed on this machine any more. */
  readonly signal: AbortSignal
  /** Called after the first read, and after each change. */
  readonly onChange: () => void
}

/** Follows the cluster's certificates until `signal` aborts. While no voter answers, it keeps the last ones. */
export class ProxyCertificates {
  readonly #options: ProxyCertificatesOptions
  readonly #task = new CoalescedTask(() => this.#update())
  readonly #records = new RecordView(certificates, () => this.#task.request())
  readonly #default = new RecordView(defaultCertificate, () => this.#task.request())
  /** By name, in the order of the names. Undefined until all were read once. */
  #opened: ReadonlyMap<string, ServedCertificate> | undefined

  constructor(options: ProxyCertificatesOptions) {
    this.#options = options
  }

  start(): void {
    // A local read could be older than the certificates that the proxy already has.
    const common = { ...this.#options, consistency: 'linearizable' } as const
    void follow({ ...common, range: certificates.range, copy: this.#records })
    void follow({ ...common, range: defaultCertificate.range, copy: this.#default })
  }

  /** Undefined until the certificates were read once. The proxy should keep its earlier ones until then. */
  get current(): readonly ServedCertificate[] | undefined {
    return (
      this.#opened &&
      [...this.#opened].flatMap(([name, each]) => (name === defaultCertificateName ? [] : each))
    )
  }

  /** Undefined until `current` is known, and until the leader has created it. */
  get default(): ServedCertificate | undefined {
    return this.#opened?.get(defaultCertificateName)
  }

  async #update(): Promise<void> {
    const { clock, log, signal, onChange } = this.#options
    if (this.#records.revision === undefined || this.#default.revision === undefined) return
    const opened = new Map<string, ServedCertificate>()
    const records = [
      ...chooseCertificates(this.#records.values).served,
      ...this.#default.values.map((each) => ({ ...each, name: defaultCertificateName })),
    ]
    try {
      for (const record of records.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
        if (signal.aborted) return
        const certificate = await this.#open(record)
        if (certificate !== undefined) opened.set(record.name, certificate)
      }
    } catch (error) {
      log.debug('cannot read the keys of certificates', { cause: describeError(error) })
      await sleep(clock, retryMs, signal)
      if (!signal.aborted) this.#task.request()
      return
    }
    const before = this.#opened
    this.#opened = opened
    const isSame =
      before?.size === opened.size && [...opened].every(([name, each]) => before.get(name) === each)
    if (!isSame && !signal.aborted) onChange()
  }

  async #open({
    name,
    certificatePem,
  }: {
    readonly name: string
    readonly certificatePem: string
  }): Promise<ServedCertificate | undefined> {
    const known = this.#opened?.get(name)
    if (known?.certificatePem === certificatePem) return known
    try {
      return await this.#options.fetchCertificate(name)
    } catch (error) {
      if (!isJangadaError(error, 'JGD_NOT_FOUND')) throw error
      // One unreadable certificate must not withhold the others.
      this.#options.log.warn('cannot read a certificate', { cause: describeError(error) })
      return known
    }
  }
}
