/** Decides which certificate serves a host name, and which names a public CA can validate. */
import type { CertificateRecord } from '../records/schemas/certificate.ts'

export const isUploaded = ({ directory }: Pick<CertificateRecord, 'directory'>): boolean =>
  directory === undefined

/** The wildcard that stands for the first label of `name`. */
const wildcardOver = (name: string): string => name.replace(/^[^.]+/, '*')

/** Whether a certificate is valid for `host`. A wildcard stands for exactly one label. */
export const covers = ({ names }: Pick<CertificateRecord, 'names'>, host: string): boolean =>
  names.includes(host) || names.includes(wildcardOver(host))

export interface CertificateChoice {
  /** All that the proxies get, the best first. */
  readonly served: readonly CertificateRecord[]
  /** By the name of each certificate that is not served: the name of a better one that has some of its names. */
  readonly supersededBy: ReadonlyMap<string, string>
  /** The certificate that clients get for this host name. */
  readonly find: (host: string) => CertificateRecord | undefined
}

/**
 * Chooses one certificate for each name. An uploaded one is better than an ordered one, then the later expiry counts.
 * So the choice needs no clock.
 *
 * Traefik cannot be told which certificate a name gets: it takes any whose names match, whatever their dates. So a
 * certificate is served for all its names, or for none.
 */
export function chooseCertificates(all: readonly CertificateRecord[]): CertificateChoice {
  const served: CertificateRecord[] = []
  const supersededBy = new Map<string, string>()
  const names = new ServedNames()
  for (const certificate of all.toSorted(bestFirst)) {
    const better = names.findBetter(certificate)
    if (better === undefined) {
      served.push(certificate)
      names.add(certificate)
    } else {
      supersededBy.set(certificate.name, better.name)
    }
  }
  return { served, supersededBy, find: (host) => names.find(host) }
}

/**
 * An upload with the value of `isExpired` that it needs now. The leader stores it, so that all proxies choose alike
 * without a clock. It also takes back what a wrong clock has caused.
 */
export function findExpiryChange(
  all: readonly CertificateRecord[],
  nowMs: number,
): CertificateRecord | undefined {
  const uploads = all.filter(isUploaded)
  const valid = uploads.filter(({ notAfterMs }) => nowMs < notAfterMs)
  const mistaken = valid.find(({ isExpired }) => isExpired)
  if (mistaken !== undefined) return { ...mistaken, isExpired: false }
  const validNames = new Set(valid.flatMap(({ names }) => names))
  const expired = uploads.find(
    ({ names, notAfterMs, isExpired }) =>
      !isExpired && notAfterMs <= nowMs && names.some((name) => validNames.has(wildcardOver(name))),
  )
  return expired && { ...expired, isExpired: true }
}

const bestFirst = (a: CertificateRecord, b: CertificateRecord): number =>
  Number(isUploaded(b)) - Number(isUploaded(a)) ||
  b.notAfterMs - a.notAfterMs ||
  b.storedMs - a.storedMs ||
  (a.name < b.name ? -1 : 1)

/**
 * The names of the served certificates. Invariant: no two of them have the same name, and if one has a name below a
 * wildcard of another, every version of Traefik takes the exact name.
 */
class ServedNames {
  readonly #byName = new Map<string, Served>()
  /** By wildcard: of the certificates with a name below it, the one with the lowest `sortKey`. */
  readonly #lowestBelow = new Map<string, Served>()

  find(host: string): CertificateRecord | undefined {
    return (this.#byName.get(host) ?? this.#byName.get(wildcardOver(host)))?.certificate
  }

  /** A served certificate beside which this one would add no name, or would give Traefik a choice. */
  findBetter(certificate: CertificateRecord): CertificateRecord | undefined {
    const { name: first, names, notAfterMs, isExpired = false } = certificate
    if (names.every((name) => this.find(name) !== undefined)) return this.find(first)
    const sortKey = sortKeyOf(certificate)
    for (const name of names) {
      const same = this.#byName.get(name)
      if (same !== undefined) return same.certificate
      const above = this.#byName.get(wildcardOver(name))
      if (above !== undefined && above.sortKey > sortKey) return above.certificate
      // It has expired, before the wildcard came or since, and its exact name would win.
      if (above !== undefined && (isExpired || above.certificate.storedMs > notAfterMs))
        return above.certificate
      const below = this.#lowestBelow.get(name)
      if (below !== undefined && below.sortKey < sortKey) return below.certificate
    }
    return undefined
  }

  add(certificate: CertificateRecord): void {
    const served = { certificate, sortKey: sortKeyOf(certificate) }
    for (const name of certificate.names) {
      this.#byName.set(name, served)
      const wildcard = wildcardOver(name)
      const lowest = this.#lowestBelow.get(wildcard)
      if (lowest === undefined || served.sortKey < lowest.sortKey)
        this.#lowestBelow.set(wildcard, served)
    }
  }
}

interface Served {
  readonly certificate: CertificateRecord
  readonly sortKey: string
}

/**
 * Up to 3.7.5, Traefik prefers an exact name to a wildcard. Later versions sort the matching certificates by their
 * sorted names, and take the last. `*` sorts first, so the two rules can differ only if both have a wildcard.
 */
const sortKeyOf = ({ names }: CertificateRecord): string =>
  names.reduce((lowest, name) => (name < lowest ? name : lowest))

/** The reserved names of RFC 2606, 6762, 7686 and 9476, all of `arpa`, and the endings that private networks use. */
const privateName =
  /^[^.]*$|\.(?:\d+|test|example|invalid|localhost|local|localdomain|onion|alt|arpa|internal|intranet|private|lan|home|corp)$|(?:^|\.)example\.(?:com|net|org)$/

export const isPublicName = (host: string): boolean => !privateName.test(host)
