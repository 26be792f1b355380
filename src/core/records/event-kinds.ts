/**
 * All kinds of events, and what the public sees of each: clients without a credential, and tokens with the scope
 * `monitor`. Only an event of a kind in this table can be written.
 */

/** The names that a public message may use. Both are public in every event. */
interface Subject {
  readonly unit: string
  readonly machine: string
}

/**
 * `public` shows the message as it was written. A function replaces the message. Choose `public` only if no message of
 * the kind can ever contain one of these:
 * - the output of a container, a command line, or an environment value
 * - text from a unit file, a boot profile or the parameters of a job
 * - the name of a token, secret, registry, receiver or volume
 * - the digest of a blob
 * - text from a host that is not admitted, such as the name that it claims
 * - the text of an error from the container engine or another program, because it may quote any of the above
 */
type Visibility = 'public' | ((subject: Subject) => string)

const eventKinds = {
  'access.refused': () => 'a client or machine was refused',

  'address.added': 'public',
  'address.failed': ({ machine }) => `${machine} cannot take a floating address`,
  'address.moved': 'public',
  'address.removed': 'public',
  'address.unassigned': 'public',

  // These messages quote only the summaries of alerts, which are public.
  'alert.firing': 'public',
  'alert.resolved': 'public',
  // These quote the reason of a silence.
  'alert.silenced': () => 'a silence was added',
  'alert.unsilenced': () => 'a silence was removed',

  'autoscaler.removed': 'public',
  'autoscaler.set': 'public',
  'autoscaler.stalled': 'public',

  'backup.failed': () => 'a backup, its verification or its restore has failed',
  'backup.finished': () => 'a backup, its verification or its restore has finished',
  'backup.target-changed': () => 'a target of backups was added, changed or removed',

  'bmc.changed': () => 'a BMC was added, changed or removed',
  'bmc.command': () => 'an administrator has sent a command to a BMC',
  'bmc.failed': () => 'the BMC of a lost machine cannot be used',

  'boot.dhcp-mode': ({ machine }) =>
    `${machine} has changed its DHCP mode, or cannot look for other DHCP servers`,
  'boot.foreign-dhcp': 'public',
  'boot.pool-full': 'public',
  'boot.unknown-relay': 'public',

  'ca.rotated': 'public',

  'certificate.added': () => 'a certificate was uploaded',
  'certificate.failed': () => 'the order of a certificate has failed',
  'certificate.issued': () => 'a host name got a certificate',
  'certificate.removed': () => 'a certificate was removed',

  'cluster.created': 'public',
  'cluster.feature-level': 'public',
  'cluster.recovered': 'public',
  'cluster.split': 'public',

  'container.stuck': ({ unit, machine }) =>
    `${machine} cannot remove an earlier container of ${unit}`,
  'container.unlisted': ({ unit, machine }) =>
    `${unit} cannot start on ${machine}: its earlier container still runs`,

  'engine.needs-restart': ({ machine }) => `the container engine of ${machine} needs a restart`,
  'engine.no-live-restore': 'public',
  'engine.restarted': 'public',

  'images.no-space': 'public',
  'images.removed': 'public',

  'job.blocked': ({ unit }) => `${unit} starts no more rows`,
  'job.expired': 'public',
  'job.failed': 'public',
  'job.machine-excluded': ({ unit }) => `${unit} excludes a machine on which its rows fail`,
  'job.removed': 'public',
  'job.rerun': 'public',
  'job.start-failed': ({ unit }) => `${unit} has rows that could not start`,
  'job.started': 'public',
  'job.stopped': 'public',
  'job.succeeded': 'public',
  'job.unblocked': 'public',

  'leader.transfer': 'public',

  'lease.changed': 'public',

  'machine.admitted': 'public',
  'machine.approved': 'public',
  'machine.condition': ({ machine }) => `a condition of ${machine} has changed`,
  'machine.disk': ({ machine }) => `${machine} has reported the result of its disk setup`,
  'machine.drained': 'public',
  'machine.leaving': 'public',
  'machine.left': 'public',
  'machine.lost': 'public',
  'machine.metadata-changed': 'public',
  'machine.off': 'public',
  'machine.pending': () => 'a machine waits for admission',
  'machine.power-cycle': 'public',
  'machine.power-off': 'public',
  'machine.power-off-failed': ({ machine }) => `${machine} could not be switched off`,
  'machine.power-on': 'public',
  'machine.ready': 'public',
  'machine.reboot': 'public',
  'machine.reboot-changed': 'public',
  'machine.reboot-failed': () => 'a rolling reboot has stopped',
  'machine.reboot-waiting': () => 'a rolling reboot cannot continue yet',
  'machine.requests-deleted': 'public',
  'machine.seen-off': 'public',
  'machine.shutting-down': 'public',
  'machine.stays-on': ({ machine }) => `${machine} stays on`,
  'machine.undrained': 'public',
  'machine.unreachable': ({ machine }) =>
    `the cluster cannot reach ${machine} at the address that it announces`,
  'machine.wake-failed': 'public',
  'machine.waking': 'public',
  'machine.waking-paused': 'public',

  'member.added': 'public',
  'member.removed': 'public',
  'member.voting-changed': 'public',

  'overlay.failed': ({ machine }) => `${machine} cannot configure its overlay network`,
  'overlay.not-encrypted': ({ machine }) => `the overlay traffic of ${machine} is not encrypted`,
  'overlay.port-in-use': 'public',

  'placement.stuck': ({ unit }) =>
    unit === '' ? 'placement has stopped' : `${unit} is neither placed nor moved`,
  'placement.summary': 'public',

  'profile.changed': () => 'a boot profile was changed or deleted',
  'profile.unreadable': 'public',

  'project.changed': 'public',
  'project.deployed': 'public',
  'project.removed': 'public',
  'project.rolled-back': () => 'the update of a project has failed',
  'project.update-warning': () => 'the update of a project interrupts a service',

  'quorum.regained': 'public',

  'receiver.added': () => 'a receiver of alerts was added',
  'receiver.changed': () => 'a receiver of alerts was changed',
  'receiver.failed': () => 'a receiver of alerts has missed a notification',
  'receiver.removed': () => 'a receiver of alerts was removed',

  'registry.login': () => 'the credentials for a registry were stored',
  'registry.logout': () => 'the credentials for a registry were removed',

  'replacements.rate-limited': 'public',

  'schedule.clock-set-back': 'public',
  'schedule.created': 'public',
  'schedule.failed': ({ unit }) => `a schedule could not start ${unit}`,
  'schedule.missed': 'public',
  'schedule.paused': 'public',
  'schedule.removed': 'public',
  'schedule.replaced': 'public',
  'schedule.resumed': 'public',
  'schedule.skipped': 'public',

  'secret.removed': () => 'a secret was removed',
  'secret.set': () => 'a secret was stored',
  'service.interrupted': 'public',
  'service.paused': ({ unit }) => `the update of ${unit} has paused`,

  'settings.changed': () => 'a setting of the cluster was changed',

  'store.full': 'public',
  'store.has-space': 'public',
  'store.quota-changed': 'public',

  'subnet.changed': 'public',

  'token.created': () => 'a token was created',
  'token.deleted': () => 'a token was revoked',

  'unit.anonymous-volume': ({ unit }) => `${unit} keeps data in a volume that has no name`,
  'unit.crash-loop': ({ unit }) => `${unit} fails repeatedly`,
  'unit.destroyed': ({ unit }) => `${unit} was destroyed`,
  'unit.exec': ({ unit }) => `${unit} had a command executed in its container`,
  'unit.failed': 'public',
  'unit.fenced': 'public',
  'unit.healthy': 'public',
  'unit.hook-failed': 'public',
  'unit.image-pull-failed': 'public',
  'unit.inactive': 'public',
  'unit.launched': 'public',
  'unit.loaded': 'public',
  'unit.moved': 'public',
  'unit.moving': 'public',
  'unit.out-of-memory': 'public',
  'unit.placed': 'public',
  'unit.preempted': 'public',
  'unit.ran-twice': 'public',
  'unit.replaced': 'public',
  'unit.restarted': 'public',
  'unit.rollback-failed': ({ unit }) => `${unit} cannot be rolled back`,
  'unit.rolled-back': ({ unit }) => `${unit} was rolled back`,
  'unit.scaled': ({ unit }) => `${unit} was scaled`,
  'unit.secrets-unconfirmed': 'public',
  'unit.start-limit-hit': ({ unit }) => `${unit} fails repeatedly`,
  'unit.submitted': 'public',
  'unit.unhealthy': 'public',
  'unit.unplaced': 'public',

  'upgrade.changed': 'public',
  'upgrade.done': 'public',
  'upgrade.failed': () => 'an upgrade has stopped',
  'upgrade.reboot': 'public',
  'upgrade.waiting': () => 'an upgrade cannot continue yet',

  'volume.failed': () => 'an operation on a volume has failed',
  'volume.failed-over': ({ machine }) => `a volume has failed over to ${machine}`,
  'volume.finished': () => 'an operation on a volume has finished',
  'volume.forgotten': ({ machine }) => `the record of a volume on ${machine} was removed`,
  'volume.labels-kept': ({ unit }) => `the labels of a volume of ${unit} cannot be changed`,
  'volume.missing': ({ unit, machine }) => `a volume of ${unit} is missing on ${machine}`,
  'volume.set-aside': ({ machine }) => `${machine} has set aside old data of a volume`,
  'volume.started': () => 'an operation on a volume has started',

  'voters.changed': 'public',
  'voters.target-changed': 'public',
  'voters.waiting': 'public',
} as const satisfies Record<string, Visibility>

export type EventKind = keyof typeof eventKinds

/** The kinds that begin with `Group` and a dot, without that prefix. */
export type EventKindIn<
  Group extends string,
  Kind = EventKind,
> = Kind extends `${Group}.${infer Rest}` ? Rest : never

const isEventKind = (kind: string): kind is EventKind => Object.hasOwn(eventKinds, kind)

/**
 * These messages name the address or the user of a BMC, or the target of backups, whose routes need the scope `admin`. Lower
 * scopes get the public message.
 */
export const isForAdministrators = (kind: string): boolean => /^(backup|bmc)\./.test(kind)

/** The message of an unknown kind is hidden. Another release may have written it, and it may contain anything. */
export function publicMessageOf(kind: string, message: string, subject: Subject): string {
  if (!isEventKind(kind)) return `an event of the kind ${kind}`
  const visibility: Visibility = eventKinds[kind]
  return visibility === 'public' ? message : visibility(subject)
}
