/**
 * Decides which certificates the leader orders, and which records it deletes. The times in the records come from the
 * wall clocks of earlier leaders. So a wait also ends if the clock is that far before its start.
 */
import type { AcmeOrderRecord, CertificateRecord } from '../records/schemas/certificate.ts'
import { isUploaded } from './coverage.ts'
import {
  type CertificateFacts,
  challengeFor,
  challengeOf,
  type HostFacts,
  hostFactsOf,
} from './host-state.ts'

const minuteMs = 60_000
const hourMs = 60 * minuteMs

/** Bounds the requests to the CA, and the work for each request for a challenge. */
export const openOrdersMax = 8
/** Uploads are refused beyond this, and ordered certificates without a host name are deleted before they expire. */
export const certificatesMax = 1000
/** Some DNS providers publish their zones only every 15 minutes. */
const orderTimeoutsMs = { http: 10 * minuteMs, dns: 30 * minuteMs }
const retryMsMax = 4 * hourMs

/** 1, 4, 16 and 64 minutes, then four hours. Let's Encrypt allows five failed validations of a name in an hour. */
const retryAfterMs = (failures: number): number =>
  Math.min(minuteMs * 4 ** (failures - 1), retryMsMax)

const hasPassed = (waitMs: number, sinceMs: number, nowMs: number): boolean =>
  Math.abs(nowMs - sinceMs) >= waitMs

export const isOverdue = (order: AcmeOrderRecord, nowMs: number): boolean =>
  hasPassed(orderTimeoutsMs[challengeOf(order)], order.startedMs, nowMs)

/** From then on, an order fails if its job has no machine. The next order chooses another one. */
export const isPlacementOverdue = ({ startedMs }: AcmeOrderRecord, nowMs: number): boolean =>
  hasPassed(minuteMs, startedMs, nowMs)

/**
 * After two thirds of the lifetime. To a clock that is far ahead, every new certificate looks old. So it is kept for
 * two days, since Let's Encrypt issues five equal certificates in a week.
 */
function needsRenewal(
  { notBeforeMs, notAfterMs, storedMs }: CertificateRecord,
  nowMs: number,
): boolean {
  const thirdMs = (notAfterMs - notBeforeMs) / 3
  return nowMs >= notAfterMs - thirdMs && hasPassed(Math.min(48 * hourMs, thirdMs), storedMs, nowMs)
}

const isCurrent = (
  certificate: CertificateRecord | undefined,
  { nowMs, directory }: CertificateFacts,
): boolean =>
  certificate !== undefined &&
  certificate.directory === directory?.url &&
  !needsRenewal(certificate, nowMs)

/** `own` was ordered for this very name. A wildcard that lasts longer may supersede it, which no new order changes. */
function isDue(
  { certificate, attempts }: HostFacts,
  own: CertificateRecord | undefined,
  facts: CertificateFacts,
): boolean {
  const { nowMs } = facts
  if (attempts?.isRequested === true) return true
  const { failures } = attempts ?? {}
  if (failures && !hasPassed(retryAfterMs(failures.count), failures.lastMs, nowMs)) return false
  return !isCurrent(certificate, facts) && !isCurrent(own, facts)
}

/** Whether the name has got the certificate of a wildcard since its own orders failed. */
function hasOutlivedFailures(
  { host, certificate, attempts }: HostFacts,
  facts: CertificateFacts,
): boolean {
  if (attempts?.failures === undefined || attempts.isRequested) return false
  if (certificate === undefined || certificate.name === host) return false
  return certificate.storedMs > attempts.failures.lastMs && isCurrent(certificate, facts)
}

/** A renewal that keeps failing must not hold up new names for good. */
const urgentAttemptsMax = 3

/** A renewal goes before all new names, so that those of one project cannot make the certificates of others expire. */
const isUrgent = ({ certificate, attempts }: HostFacts): boolean =>
  certificate !== undefined && (attempts?.failures?.count ?? 0) < urgentAttemptsMax

/**
 * Without a ready proxy an HTTP challenge would fail, so it begins only if an operator has asked for it. DNS challenges
 * take turns: a wildcard and its domain share one TXT record, and some providers can only replace a whole zone. A
 * wildcard goes first, because the names below it then need no order.
 */
function chooseStarts(
  due: readonly HostFacts[],
  { orders }: CertificateFacts,
  isProxyReady: boolean,
): readonly HostFacts[] {
  const rankOf = ({ host, attempts }: HostFacts): number =>
    2 * (attempts?.failures?.count ?? 0) + (host.startsWith('*.') ? 0 : 1)
  const sorted = due.toSorted(
    (a, b) => Number(isUrgent(b)) - Number(isUrgent(a)) || rankOf(a) - rankOf(b),
  )
  const isDnsBusy = orders.some((each) => challengeOf(each) === 'dns')
  const nextDns = isDnsBusy ? undefined : sorted.find(({ challenge }) => challenge === 'dns')
  return sorted
    .filter((each) =>
      each.challenge === 'dns'
        ? each === nextDns
        : isProxyReady || each.attempts?.isRequested === true,
    )
    .slice(0, Math.max(0, openOrdersMax - orders.length))
}

export interface CertificatePlan {
  /** The host names that get a new order. */
  readonly start: readonly string[]
  readonly advance: readonly AcmeOrderRecord[]
  readonly waitsForProxy: boolean
  /** The names of the records to delete, by kind. */
  readonly obsolete: Readonly<Record<'orders' | 'attempts' | 'certificates', readonly string[]>>
}

export function planCertificates(facts: CertificateFacts, isProxyReady: boolean): CertificatePlan {
  const { nowMs, orders, attempts, certificates } = facts
  const hosts = hostFactsOf(facts).filter(({ obstacle }) => obstacle === undefined)
  const ordered = new Set(hosts.map(({ host }) => host))
  const advance = orders.filter(
    (each) =>
      ordered.has(each.host) &&
      each.directory === facts.directory?.url &&
      challengeOf(each) === challengeFor(each.host, facts),
  )
  const byName = new Map(certificates.map((each) => [each.name, each]))
  const due = hosts.filter(
    (each) => each.order === undefined && isDue(each, byName.get(each.host), facts),
  )
  const start = chooseStarts(due, facts, isProxyReady)
  // A host name often comes back, as after `compose down`. So its certificate and its back-off outlive it.
  const forgotten = attempts.filter(
    ({ host, failures }) =>
      !ordered.has(host) && hasPassed(retryMsMax, failures?.lastMs ?? 0, nowMs),
  )
  const settled = hosts.filter((each) => hasOutlivedFailures(each, facts))
  const claimed = new Set(facts.hosts)
  const unused = certificates
    .filter((each) => !isUploaded(each) && !claimed.has(each.name))
    .toSorted((a, b) => a.notAfterMs - b.notAfterMs)
  const obsolete = {
    orders: orders.filter((each) => !advance.includes(each)).map(({ host }) => host),
    attempts: [...forgotten, ...settled].map(({ host }) => host),
    certificates: unused
      .filter(
        ({ notAfterMs }, at) => notAfterMs < nowMs || at < certificates.length - certificatesMax,
      )
      .map(({ name }) => name),
  }
  return {
    start: start.map(({ host }) => host),
    advance,
    obsolete,
    waitsForProxy: !isProxyReady && due.some(({ challenge }) => challenge === 'http'),
  }
}
