/** The alert rules about the quorum, floating addresses and certificates. */
import { statusOf } from '../../base/machines/status.ts'
import { dayOf, listNames } from '../../base/text/text.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { TokenRecord } from '../records/schemas/trust.ts'
import type { Problem, AlertRule } from './rule.ts'

/**
 * Fires only if a voter is unreachable. A cluster with a single voter also tolerates no failure, but that is the
 * operator's choice, not an incident.
 */
export const quorumAtRisk: AlertRule = {
  name: 'JangadaQuorumAtRisk',
  severity: 'critical',
  forMs: 30_000,
  plural: 'quorums are at risk',
  command: 'jangada cluster quorum',
  *problems({ voters }) {
    const silent = voters.filter(({ isReachable }) => !isReachable)
    const answering = voters.length - silent.length
    const majority = Math.floor(voters.length / 2) + 1
    if (silent.length === 0 || answering > majority) return
    yield {
      subject: 'quorum',
      causedBy: silent.map(({ id }) => id),
      summary: 'the cluster cannot lose another voter',
      description:
        `Only ${answering} of ${voters.length} voters answer; ${listNames(silent.map(({ name }) => name))} ${silent.length === 1 ? 'does' : 'do'} not. ` +
        'If another voter fails, the cluster accepts no changes and moves no units. Next: bring the silent voters ' +
        'back, or join another machine that may vote: jangada token add --voter',
    }
  },
}

/**
 * A cluster without a quorum has no leader, and cannot write. So this rule is not among `rules`: each voter applies it
 * to itself (`node/alerts/quorum-watch.ts`).
 */
export const quorumLost = {
  name: 'JangadaQuorumLost',
  severity: 'critical',
  forMs: 30_000,
} as const satisfies Partial<AlertRule>

export const quorumLostOn = (machine: Pick<MachineRecord, 'id' | 'name'>): Problem => ({
  subject: machine.id,
  machine,
  summary: `${machine.name} has no contact with a quorum`,
  description:
    `The voter ${machine.name} cannot reach a majority of the voters. Either it is cut off, or the cluster has lost its ` +
    'quorum: then containers keep running, except those with Fencing=stop, but the cluster accepts no changes, moves no ' +
    'units and sends no other alerts. Next: bring the other voters back. If they are gone permanently, see "jangada cluster recover --help"',
})

export const addressUnassigned: AlertRule = {
  name: 'JangadaAddressUnassigned',
  severity: 'critical',
  forMs: 10_000,
  plural: 'floating addresses have no machine',
  command: 'jangada addresses',
  problems: ({ addresses }) =>
    addresses
      .filter(({ holder }) => holder === undefined)
      .map(({ address }) => ({
        subject: address,
        summary: `no machine can hold ${address}`,
        description:
          `Nothing answers at the floating address ${address}, because no ready machine can take it. ` +
          'Next: check that a machine has a link to its subnet, and look for the cause in "jangada events"',
      })),
}

const dayMs = 86_400_000
/**
 * A machine renews its certificate 30 days before it expires. When only this much time is left, renewals have been
 * failing for 16 days.
 */
const expiryWarningMs = 14 * dayMs
/** A token with a shorter lifetime than this is meant to expire, and causes no alert. */
const longLivedMs = 30 * dayMs

export const credentialExpiring: AlertRule = {
  name: 'JangadaCredentialExpiring',
  severity: 'warning',
  // This gives the leader enough time to notice that its own clock is wrong, which prevents a false alert.
  forMs: 120_000,
  plural: 'certificates or tokens expire soon',
  command: 'jangada alerts',
  *problems({ machines, tokens, commonWallMs }) {
    const isNear = (expiresMs: number): boolean => expiresMs - commonWallMs < expiryWarningMs
    for (const machine of machines) {
      const { certificateExpiresMs = Infinity } = machine
      const status = statusOf(machine)
      // A machine that is off causes no alert, because it renews its certificate when it is woken.
      yield status !== 'left' && status !== 'off' && isNear(certificateExpiresMs)
        ? machineCertificate(machine, certificateExpiresMs)
        : undefined
    }
    for (const token of tokens) {
      const isWatched = token.name !== undefined && token.expiresMs - token.createdMs >= longLivedMs
      yield isWatched && isNear(token.expiresMs) ? expiringToken(token) : undefined
    }
  },
}

const machineCertificate = (machine: MachineRecord, expiresMs: number): Problem => ({
  subject: machine.id,
  machine,
  isOutdated: machine.status === 'lost',
  summary: `the certificate of ${machine.name} expires soon`,
  description:
    `The certificate of ${machine.name} is valid until ${dayOf(expiresMs)}, and its renewal fails. After that day, browsers ` +
    'and curl refuse the machine; other machines still accept it. Next: check its clock, and look for "cannot renew the ' +
    'certificate" in "journalctl -u jangada" there',
})

const expiringToken = ({ id, name, expiresMs }: TokenRecord): Problem => ({
  subject: `token:${id}`,
  summary: 'a token expires soon',
  description:
    `The token ${name} is valid until ${dayOf(expiresMs)}. ` +
    `Next: look up its permissions in "jangada token ls", run "jangada token rm ${name}", and add it again if it is still needed`,
})

/** An ordered certificate is renewed when a third of its lifetime is left, so this fires only if that fails. */
export const hostCertificateExpiring: AlertRule = {
  name: 'JangadaHostCertificateExpiring',
  severity: 'critical',
  forMs: credentialExpiring.forMs,
  plural: 'certificates of host names expire soon',
  command: 'jangada secret certificate ls',
  *problems({ hosts, commonWallMs }) {
    for (const { name, notBeforeMs, notAfterMs } of hosts.flatMap(
      (each) => each.certificate ?? [],
    )) {
      if (notAfterMs - commonWallMs > Math.min(expiryWarningMs, (notAfterMs - notBeforeMs) / 6))
        continue
      yield {
        subject: name,
        summary: 'the certificate of a host name expires soon',
        description:
          `The certificate ${name} is valid until ${dayOf(notAfterMs)}. After that, browsers refuse its host names. ` +
          'Next: upload a new one, or see why it is not renewed: jangada secret certificate ls',
      }
    }
  },
}

export const certificateOrderFailing: AlertRule = {
  name: 'JangadaCertificateOrderFailing',
  severity: 'warning',
  forMs: 0,
  plural: 'host names get no new certificate',
  command: 'jangada secret certificate ls',
  *problems({ hosts }) {
    for (const { host, attempts } of hosts) {
      // The third failure comes five minutes after the first.
      if (attempts?.failures === undefined || attempts.failures.count < 3) continue
      yield {
        subject: host,
        summary: 'the orders of a certificate keep failing',
        description:
          `The last order for ${host} failed: ${attempts.failures.cause}. Next: check that the name points to the ` +
          `cluster and that the CA reaches port 80, then run: jangada secret certificate renew ${host}`,
      }
    }
  },
}
