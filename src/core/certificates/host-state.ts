/** The state of a host name's certificate, as users see it. */
import * as Type from 'typebox'
import type {
  AcmeAttemptsRecord,
  AcmeOrderRecord,
  CertificateRecord,
} from '../records/schemas/certificate.ts'
import { chooseCertificates, isPublicName, isUploaded } from './coverage.ts'
import { renewCommand } from '../../base/network/proxy.ts'
import type { DnsChallengeSettings } from '../../base/network/lego.ts'
import { dayOf } from '../../base/text/text.ts'

/** The records that decide the certificates of all host names. */
export interface CertificateFacts {
  readonly nowMs: number
  /** Undefined while ACME is off. */
  readonly directory: { readonly url: string; readonly isDefault: boolean } | undefined
  /** Undefined while the DNS challenge is off. */
  readonly dns?: DnsChallengeSettings | undefined
  readonly hosts: readonly string[]
  readonly certificates: readonly CertificateRecord[]
  readonly orders: readonly AcmeOrderRecord[]
  readonly attempts: readonly AcmeAttemptsRecord[]
}

type Challenge = 'http' | 'dns'

export const challengeOf = ({ url }: AcmeOrderRecord): Challenge =>
  url === undefined ? 'dns' : 'http'

export function challengeFor(host: string, { dns }: CertificateFacts): Challenge {
  if (dns === undefined) return 'http'
  const isListed = dns.domains?.some((each) => `.${host}`.endsWith(`.${each}`)) ?? true
  return isListed ? 'dns' : 'http'
}

/** The facts about one host name. */
export interface HostFacts {
  readonly host: string
  readonly challenge: Challenge
  readonly certificate: CertificateRecord | undefined
  readonly order: AcmeOrderRecord | undefined
  /** Attempts at another directory do not count. */
  readonly attempts: AcmeAttemptsRecord | undefined
  /** Why the cluster orders no certificate for this name. Undefined if it does. */
  readonly obstacle: string | undefined
}

export function hostFactsOf(facts: CertificateFacts): HostFacts[] {
  const { find } = chooseCertificates(facts.certificates)
  const current = facts.attempts.filter(({ directory }) => directory === facts.directory?.url)
  const attempts = new Map(current.map((each) => [each.host, each]))
  return facts.hosts.map((host) => {
    const certificate = find(host)
    const order = facts.orders.find((each) => each.host === host)
    const obstacle = obstacleOf(host, certificate, facts)
    return {
      host,
      challenge: challengeFor(host, facts),
      certificate,
      order,
      obstacle,
      attempts: obstacle ? undefined : attempts.get(host),
    }
  })
}

const upload = 'jangada secret certificate add CHAIN KEY'

function obstacleOf(
  host: string,
  certificate: CertificateRecord | undefined,
  facts: CertificateFacts,
): string | undefined {
  const { directory, dns } = facts
  if (certificate !== undefined && isUploaded(certificate))
    return `its certificate was uploaded. Next: upload a new one: ${upload}`
  if (directory === undefined) return `acme-directory is off. Next: upload a certificate: ${upload}`
  if (host.startsWith('*.') && challengeFor(host, facts) !== 'dns') {
    const step = dns
      ? `add ${host.slice(2)} to acme-dns-domains`
      : 'set acme-dns (see "jangada docs certificates")'
    return `a wildcard needs the DNS challenge. Next: ${step}, or upload a certificate: ${upload}`
  }
  return directory.isDefault && !isPublicName(host)
    ? `no public CA can validate this name. Next: set acme-directory to your own CA, or upload a certificate: ${upload}`
    : undefined
}

export const certificateStateSchema = Type.Object(
  {
    state: Type.Enum(['none', 'waiting', 'ordering', 'failed', 'valid', 'expired'], {
      description:
        '`none`: the cluster does not order one. `waiting`: it will, when a proxy is ready or its turn comes. `valid` also holds during a renewal.',
    }),
    message: Type.String({ description: 'The state in words, with the cause of a failure.' }),
    notAfterMs: Type.Optional(Type.Number()),
  },
  { title: 'CertificateState' },
)
export type CertificateState = Type.Static<typeof certificateStateSchema>

export function certificateStateOf(
  { host, challenge, certificate, order, attempts, obstacle }: HostFacts,
  nowMs: number,
): CertificateState {
  const isOrdering = order !== undefined || attempts?.isRequested === true
  const failure =
    attempts?.failures &&
    `the last order failed: ${attempts.failures.cause}. Next: fix the cause, then wait or run: ${renewCommand(host)}`
  if (certificate !== undefined) {
    const { notAfterMs } = certificate
    const state = nowMs < notAfterMs ? 'valid' : 'expired'
    const detail = isOrdering ? 'renewing' : state === 'valid' ? failure : (failure ?? obstacle)
    const dates = `${state === 'valid' ? 'valid until' : 'expired on'} ${dayOf(notAfterMs)}`
    return { state, notAfterMs, message: detail === undefined ? dates : `${dates}; ${detail}` }
  }
  if (obstacle !== undefined) return { state: 'none', message: `no certificate: ${obstacle}` }
  if (isOrdering) return { state: 'ordering', message: 'ordering a certificate' }
  if (failure !== undefined) return { state: 'failed', message: `no certificate: ${failure}` }
  const when = challenge === 'dns' ? 'its turn comes' : 'a proxy is ready'
  return { state: 'waiting', message: `no certificate yet: it is ordered when ${when}` }
}
