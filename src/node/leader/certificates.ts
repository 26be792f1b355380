/**
 * Orders and renews the certificates of host names. The store has each open order with its key, and the back-off after
 * failures. So the next leader finishes the same order, and elections do not use up the CA's rate limits.
 */
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import type { DnsChallengeSettings } from '../../base/network/lego.ts'
import { JangadaError } from '../../base/errors.ts'
import { proxyService } from '../../base/network/proxy.ts'
import { escapeControlCharacters } from '../../base/text/control-characters.ts'
import { cutText, dayOf } from '../../base/text/text.ts'
import { findExpiryChange } from '../../core/certificates/coverage.ts'
import { type CertificateFacts, challengeFor } from '../../core/certificates/host-state.ts'
import { type CertificatePlan, isOverdue, planCertificates } from '../../core/certificates/plan.ts'
import { textMax } from '../../core/records/fields.ts'
import {
  acmeAccount,
  acmeAttempts,
  acmeOrders,
  certificates,
  clusterSettings,
  defaultCertificate,
  hosts,
  serviceStatuses,
} from '../../core/records/keyspace.ts'
import type { AcmeOrderRecord } from '../../core/records/schemas/certificate.ts'
import { acmeDirectoryOf, dnsChallengeOf } from '../../core/records/settings.ts'
import type { Compare, Operation } from '../../core/store/types.ts'
import { sleep } from '../../ports/clock.ts'
import type { KeyPair } from '../../ports/crypto.ts'
import type { Acme, AcmeAccount } from '../../ports/network/acme.ts'
import { certificateRecordOf } from '../certificates/changes.ts'
import { putEvent } from '../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../cluster-state/record-access.ts'
import { readCa } from '../enrol/ca.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { openValue, sealValue } from '../secrets/secrets.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { assertStillLeading, type LeaderTerm, followViews } from './context.ts'
import {
  decideLegoRemoval,
  decideLegoStart,
  hasLegoJob,
  type LegoContext,
  readLegoProgress,
} from './jobs/lego-job.ts'
import type { MemberClocks } from './member-clocks.ts'
import { Runner } from './runner.ts'

/** The pause between two steps of an order, and between two looks at a proxy that is not ready. */
const stepEveryMs = 1000
const checkEveryMs = 15_000
const deletionsMax = 100
const causeCharactersMax = 300
/** A browser's exception ends with the certificate, so it has the date of RFC 5280 for "no expiry". */
const defaultValidity = {
  notBeforeMs: Date.UTC(2020, 0),
  notAfterMs: Date.UTC(9999, 11, 31, 23, 59, 59),
}

export interface CertificatePorts extends Pick<EnrolContext, 'crypto' | 'clusterKeys'> {
  readonly acme: Acme
}

type Context = LegoContext & CertificatePorts & { readonly clocks: Pick<MemberClocks, 'wallMs'> }

/** What all steps of a pass use. `ca` is the cluster's own CA, for whose key they seal. */
interface Session {
  readonly account: AcmeAccount
  readonly ca: Awaited<ReturnType<typeof readCa>>
}

interface Step {
  readonly compare?: readonly Compare[]
  readonly then: readonly Operation[]
}

const remove = (key: string): Operation => ({ kind: 'delete', key })

export class CertificateController {
  readonly #context: Context
  readonly #leaderTerm: LeaderTerm
  readonly #runner: Runner
  readonly #views

  constructor(context: Context, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    const retry = { message: 'cannot order certificates', afterMs: stepEveryMs, afterMsMax: 60_000 }
    this.#runner = new Runner(context, leaderTerm, { pass: () => this.#pass(), retry })
    const { wake } = this.#runner
    this.#views = {
      settings: new RecordView(clusterSettings, wake),
      hosts: new RecordView(hosts, wake),
      certificates: new RecordView(certificates, wake),
      orders: new RecordView(acmeOrders, wake),
      attempts: new RecordView(acmeAttempts, wake),
    }
  }

  start(): void {
    followViews(this.#context, this.#leaderTerm, Object.values(this.#views))
  }

  /** Undefined until all records are read. */
  facts(): CertificateFacts | undefined {
    const views = this.#views
    if (Object.values(views).some(({ revision }) => revision === undefined)) return undefined
    return {
      nowMs: this.#context.clock.wallMs(),
      directory: acmeDirectoryOf(views.settings.values[0]),
      dns: dnsChallengeOf(views.settings.values[0]),
      hosts: views.hosts.values.map(({ host }) => host),
      certificates: views.certificates.values,
      orders: views.orders.values,
      attempts: views.attempts.values,
    }
  }

  async #pass(): Promise<void> {
    if (this.#views.hosts.values.length > 0) await this.#createDefaultCertificate()
    const facts = this.facts()
    if (facts === undefined) return
    const plan = planCertificates(facts, this.#isProxyReady())
    const isIdle = facts.hosts.length + facts.certificates.length + facts.attempts.length === 0
    this.#runner.wakeAfter(isIdle ? Infinity : plan.waitsForProxy ? stepEveryMs : checkEveryMs)
    // Take the guards before the first pause, so that they stand for the records on which the plan is based.
    const steps = [
      ...plan.start.map((host) => ({ host, order: undefined, guards: this.#guardsOf(host) })),
      ...plan.advance.map((order) => ({
        host: order.host,
        order,
        guards: this.#guardsOf(order.host),
      })),
    ]
    await this.#delete(plan.obsolete)
    if (facts.certificates.length > 0) await this.#recordExpiry()
    if (hasLegoJob(this.#context)) await this.#removeUnneededJob()
    if (facts.directory === undefined || steps.length === 0) return
    const session = await this.#openSession(facts.directory.url)
    await Promise.all(
      steps.map(async ({ host, order, guards }) => {
        const { compare = [], then } = await this.#step(session, facts, host, order)
        await this.#commit([...guards, ...compare, unchanged(session.ca.key, session.ca)], then)
      }),
    )
    await sleep(this.#context.clock, stepEveryMs, this.#leaderTerm.signal)
    this.#runner.wake()
  }

  /** Does nothing if the cluster has one. */
  async #createDefaultCertificate(): Promise<void> {
    const { store, crypto } = this.#context
    if ((await readLocalRecord(store, defaultCertificate, 'proxy')) !== undefined) return
    const ca = await readCa(store)
    const key = defaultCertificate.key('proxy')
    const pair = await crypto.generateKey()
    const certificatePem = await crypto.createSelfSignedCertificate(pair, defaultValidity)
    const sealed = await sealValue(this.#context, ca.value, key, utf8(pair.privateKeyPem))
    const put = defaultCertificate.put({ v: 1, certificatePem, sealed }, 'proxy')
    if (!(await this.#commit([unchanged(key, undefined), unchanged(ca.key, ca)], [put])))
      this.#runner.wake()
  }

  #isProxyReady(): boolean {
    const item = this.#context.store.member.store.get(serviceStatuses.key(proxyService))
    return item !== undefined && (serviceStatuses.read(item)?.value.counts.ready ?? 0) > 0
  }

  #guardsOf(host: string): Compare[] {
    const views = [this.#views.certificates, this.#views.orders, this.#views.attempts]
    return views.map((view) => unchanged(view.kind.key(host), view.get(host)))
  }

  async #commit(compare: readonly Compare[], then: readonly Operation[]): Promise<boolean> {
    const transaction = { compare, then, otherwise: [], term: this.#leaderTerm.term }
    return then.length === 0 || (await this.#context.store.transact(transaction)).succeeded
  }

  async #delete(obsolete: CertificatePlan['obsolete']): Promise<void> {
    const guards = (['orders', 'attempts', 'certificates'] as const)
      .flatMap((kind) => obsolete[kind].map((name) => [this.#views[kind], name] as const))
      .slice(0, deletionsMax)
      .map(([view, name]) => unchanged(view.kind.key(name), view.get(name)))
    await this.#commit(
      guards,
      guards.map(({ key }) => remove(key)),
    )
  }

  /** The write wakes the controller for the next one. */
  async #recordExpiry(): Promise<void> {
    const view = this.#views.certificates
    const nowMs = this.#context.clocks.wallMs()
    const changed = nowMs === undefined ? undefined : findExpiryChange(view.values, nowMs)
    if (changed === undefined) return
    const { name } = changed
    await this.#commit(
      [unchanged(certificates.key(name), view.get(name))],
      [certificates.put(changed, name)],
    )
  }

  async #removeUnneededJob(): Promise<void> {
    const removal = await decideLegoRemoval(this.#context)
    if (removal && !(await this.#commit(removal.compare, removal.then))) this.#runner.wake()
  }

  /** Creates the account's key for the first order. */
  async #openSession(url: string): Promise<Session> {
    const { store, crypto, clusterKeys } = this.#context
    const ca = await readCa(store)
    const found = await readLocalRecord(store, acmeAccount, 'account')
    const key = acmeAccount.key('account')
    const opened = found && (await openValue(clusterKeys, key, found.value.sealed))
    const keyPem = opened ? fromUtf8(opened) : (await crypto.generateKey()).privateKeyPem
    if (opened === undefined) {
      const sealed = await sealValue(this.#context, ca.value, key, utf8(keyPem))
      const guards = [unchanged(key, found), unchanged(ca.key, ca)]
      if (!(await this.#commit(guards, [acmeAccount.put({ v: 1, sealed }, 'account')])))
        throw new JangadaError('JGD_CONFLICT', "the cluster's CA has changed meanwhile")
    }
    assertStillLeading(this.#leaderTerm)
    const { acmeRoot: rootPem, acmeEmail: email } = this.#views.settings.values[0] ?? {}
    return { ca, account: { url, rootPem, email, keyPem } }
  }

  async #step(
    session: Session,
    facts: CertificateFacts,
    host: string,
    order: AcmeOrderRecord | undefined,
  ): Promise<Step> {
    if (order !== undefined) return { then: await this.#advance(session, order) }
    if (facts.dns && challengeFor(host, facts) === 'dns')
      return this.#startDns(session, host, facts.dns)
    return { then: await this.#startHttp(session, host) }
  }

  async #startDns(session: Session, host: string, dns: DnsChallengeSettings): Promise<Step> {
    const { crypto } = this.#context
    const { account } = session
    // The previous order's job is still being removed.
    if (hasLegoJob(this.#context)) return { then: [] }
    const key = await crypto.generateKey()
    const { url, rootPem, email } = account
    const request = { dns, url, rootPem, email, csrPem: await crypto.createServerCsr(key, host) }
    const job = await decideLegoStart(this.#context, request, this.#failureCount(url, host))
    if ('cause' in job) return { then: this.#fail(account, host, job.cause) }
    const order = await this.#newOrder(session, host, key)
    return { compare: job.compare, then: [...job.then, acmeOrders.put(order, host)] }
  }

  async #startHttp(session: Session, host: string): Promise<Operation[]> {
    const { acme, crypto } = this.#context
    const { account } = session
    const created = await acme.createOrder(account, host)
    if (created.kind === 'failed') return this.#fail(account, host, created.cause)
    const { kind: _kind, ...fields } = created
    if (Object.values(fields).some(({ length }) => length > textMax))
      return this.#fail(account, host, "the CA's response is too long")
    const order = await this.#newOrder(session, host, await crypto.generateKey())
    return [acmeOrders.put({ ...order, ...fields }, host)]
  }

  async #newOrder(
    { account, ca }: Session,
    host: string,
    { privateKeyPem }: KeyPair,
  ): Promise<AcmeOrderRecord> {
    const sealed = await sealValue(
      this.#context,
      ca.value,
      acmeOrders.key(host),
      utf8(privateKeyPem),
    )
    return { v: 1, host, directory: account.url, startedMs: this.#context.clock.wallMs(), sealed }
  }

  async #advance({ account, ca }: Session, order: AcmeOrderRecord): Promise<Operation[]> {
    const { acme, crypto, clock, clusterKeys } = this.#context
    const { host, url, directory } = order
    const key = await openValue(clusterKeys, acmeOrders.key(host), order.sealed)
    if (key === undefined) return this.#fail(account, host, 'its key cannot be decrypted')
    const keyPem = fromUtf8(key)
    const progress =
      url === undefined
        ? await readLegoProgress(this.#context, order, this.#leaderTerm.signal)
        : await acme.advanceOrder(account, { url, host, keyPem })
    if (progress.kind === 'pending' && !isOverdue(order, clock.wallMs())) return []
    if (progress.kind !== 'issued')
      return this.#fail(account, host, progress.cause ?? 'the CA has not finished it in time')
    const issued = crypto.readServerCertificate(progress.certificatePem, keyPem)
    if ('problem' in issued || !issued.names.includes(host))
      return this.#fail(account, host, 'the CA has sent a wrong certificate')
    const record = await certificateRecordOf(this.#context, ca.value, { ...issued, names: [host] })
    const message = `${host} got a certificate that is valid until ${dayOf(issued.notAfterMs)}`
    return [
      certificates.put({ ...record, directory }, host),
      ...[acmeOrders, acmeAttempts].map((kind) => remove(kind.key(host))),
      putEvent(this.#context, { kind: 'certificate.issued', severity: 'info', message }),
    ]
  }

  #failureCount(directory: string, host: string): number {
    const attempts = this.#views.attempts.get(host)?.value
    return attempts?.directory === directory ? (attempts.failures?.count ?? 0) : 0
  }

  #fail({ url: directory }: AcmeAccount, host: string, reason: string): Operation[] {
    const cause = cutText(escapeControlCharacters(reason), causeCharactersMax)
    const count = 1 + this.#failureCount(directory, host)
    const failures = { count, cause, lastMs: this.#context.clock.wallMs() }
    const message = `the order of a certificate for ${host} has failed: ${cause}`
    return [
      remove(acmeOrders.key(host)),
      acmeAttempts.put({ v: 1, host, directory, failures }, host),
      putEvent(this.#context, { kind: 'certificate.failed', severity: 'warning', message }),
    ]
  }
}
