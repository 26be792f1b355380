/**
 * The registry of all errors that users and programs see. A code is never reused, and its meaning never
 * changes. Each message says what was wrong. Each hint says what to do next. There are three separate kinds of error: a
 * bug of Jangada (`assert`), a mistake of the caller (`JangadaError` from this file), and a failure of the environment
 * (a typed result, or a `JangadaError` with its cause).
 */

/** `status` is the HTTP status, and `exit` the CLI's exit code. The CLI prints `remedy` if an error has no hint. */
const entry = (status: number, remedy: string, exit = 1) => ({ status, remedy, exit })

/** The build turns the entries and their comments into the tables of `docs/reference/errors.md`. */
export const errorCodes = {
  // requests
  /** The request has a wrong value; the message names it. */
  JGD_BAD_REQUEST: entry(400, 'correct the value', 2),
  /** The command line is wrong. */
  JGD_USAGE: entry(400, '`jangada COMMAND --help`', 2),
  /** The request needs a token. Send the header `Authorization: Bearer TOKEN`. */
  JGD_UNAUTHENTICATED: entry(401, 'send a token: `jangada docs access`'),
  /**
   * The token or machine is known but is not allowed to do this. A token may lack
   * a scope or the permission `privileged`, or have limits.
   */
  JGD_FORBIDDEN: entry(403, 'use a token that allows more, or `jangada machine admit ID`'),
  /** Nothing has this name, or this node does not offer this feature. */
  JGD_NOT_FOUND: entry(404, 'check the name'),
  /** Something else prevents this: a name that matches two machines, an import that is running, a rack that is up. */
  JGD_CONFLICT: entry(409, 'see the hint'),
  /** A body, a value or a transaction exceeds its limit. */
  JGD_TOO_LARGE: entry(413, 'send less at a time'),
  /** The limit for the number of such objects is reached. */
  JGD_TOO_MANY: entry(429, 'remove objects that you no longer use'),
  /** The request's body has a content type that this request does not read. */
  JGD_MEDIA_TYPE: entry(415, 'send JSON, with `content-type: application/json`'),
  /** The request's body did not arrive in time, or an upload made no progress. */
  JGD_TOO_SLOW: entry(408, 'repeat the request over a better connection'),
  // units
  /** Jangada cannot read a unit file; the message has file, line and reason. */
  JGD_UNIT_SYNTAX: entry(400, 'correct the file'),
  /** A unit file uses a setting that Jangada does not support. */
  JGD_UNIT_UNSUPPORTED: entry(400, '`jangada docs units`'),
  /** This is not a valid unit name. */
  JGD_UNIT_NAME: entry(400, 'use letters, digits and `:-_.\\@`, and end it in `.service`'),
  /** A unit with this name and different content exists. */
  JGD_UNIT_EXISTS: entry(409, 'add `--replace`, or destroy the unit first'),
  /** No unit has this name. */
  JGD_UNIT_UNKNOWN: entry(404, '`jangada unit files`; `jangada submit FILE`'),
  /** A template cannot run; only its instances can. */
  JGD_UNIT_IS_TEMPLATE: entry(400, 'name instances: `web@{1..3}`'),
  // projects
  /**
   * A Compose file has a mistake, or asks for something that the cluster does not do; the message has file, line and
   * reason.
   */
  JGD_COMPOSE_INVALID: entry(400, '`jangada docs compose-files`'),
  /** The engine could not build the image of a service; no service has changed. */
  JGD_BUILD_FAILED: entry(
    422,
    "read the build's output, and correct the Dockerfile. If a file is not found, check .dockerignore",
  ),
  // consensus and store
  /** The node knows no leader with a majority of the voters; nothing was written. */
  JGD_NO_QUORUM: entry(503, 'bring voters back; `jangada status`'),
  /**
   * The node is not the leader, or does not have the CA's key, and could not forward the request; nothing was written.
   */
  JGD_NOT_LEADER: entry(503, 'try again'),
  /** The connection was lost during a write; the write may or may not have happened. */
  JGD_OUTCOME_UNKNOWN: entry(504, 'read the current state before you write again'),
  /** The cluster refused a decision of an earlier leader, as intended. */
  JGD_STALE_TERM: entry(409, 'nothing; the new leader decides again'),
  /** The store no longer has history that old. */
  JGD_COMPACTED: entry(410, "list the keys again, and watch from the list's revision plus one"),
  /** The requested revision does not exist yet. */
  JGD_FUTURE_REVISION: entry(400, 'use a revision from an earlier response'),
  /** The lease has expired or never existed. */
  JGD_LEASE_UNKNOWN: entry(404, 'grant a new lease'),
  /** A bounded queue is full, or clients at this address have not read their earlier responses. */
  JGD_OVERLOADED: entry(503, 'slow down and try again'),
  /** Keys under `/jangada/` belong to Jangada; the key-value API cannot write them. */
  JGD_KEY_RESERVED: entry(403, 'use another name'),
  /** The write needs more space than the store's quota leaves; nothing was written. */
  JGD_STORE_FULL: entry(507, 'delete keys, which always works; or `jangada kv quota SIZE`'),
  /** Another change of the members is in progress. */
  JGD_MEMBER_CHANGE_PENDING: entry(409, 'try again in a moment'),
  /** A member runs a release that does not support this yet. */
  JGD_FEATURE_LEVEL: entry(409, 'upgrade every member'),
  /**
   * An alarm: an upgrade has stopped at a machine; the message has the reason. To undo the upgrade instead, run
   * `jangada cluster upgrade back`, unless a rollback has stopped.
   */
  JGD_UPGRADE_FAILED: entry(200, 'correct the cause, then `jangada cluster upgrade resume`', 0),
  /** An alarm: a rolling reboot has stopped at a machine; the message has the reason. */
  JGD_REBOOT_FAILED: entry(200, 'correct the cause, then `jangada machine reboot --resume`', 0),
  /** This node is stopping. */
  JGD_SHUTTING_DOWN: entry(503, 'ask another node'),
  // disk
  /**
   * A log or snapshot is damaged; the message names the place. The log is set aside, and the machine becomes a new
   * member.
   */
  JGD_WAL_DAMAGED: entry(500, 'check the disk'),
  /**
   * The log directory (`wal` in the state directory) belongs to another cluster or member. Find out which machine it
   * belongs to.
   */
  JGD_WAL_FOREIGN: entry(500, 'to join as a new member, empty the log directory'),
  /** Another version of Jangada wrote the log, and this version cannot read it. */
  JGD_WAL_VERSION: entry(500, 'run that version, or a newer one'),
  /** A write or sync failed. The process does not retry it, and ends. */
  JGD_DISK_FAILED: entry(500, 'check free space and the kernel log'),
  /**
   * There is no space for the log or a snapshot: the log is intact, and its member waits. Or there is no space for a
   * system image: nothing was stored.
   */
  JGD_DISK_FULL: entry(507, 'free space on the file system of the state directory'),
  /**
   * The file system is read-only. The log is intact, and its member waits. Check the file system and mount it for
   * writing, or restart the machine.
   */
  JGD_DISK_READ_ONLY: entry(500, 'read the kernel log, and check the file system'),
  /**
   * The process cannot open files: too many are open, there is no memory, or the files belong to another user. The log
   * is intact, and its member waits. Check the service's memory too.
   */
  JGD_DISK_REFUSED: entry(500, 'check `LimitNOFILE`, and the owner of the state directory'),
  /**
   * Jangada cannot use the state directory, or cannot read one of its files. A machine whose files are lost must join
   * again.
   */
  JGD_STATE_DIR: entry(500, 'use another directory, or restore the file'),
  // trust
  /** The token does not exist, or its secret is wrong. */
  JGD_TOKEN_INVALID: entry(401, '`jangada token add`'),
  /** The token has expired. */
  JGD_TOKEN_EXPIRED: entry(401, '`jangada token add`'),
  /** The join token has no uses left. */
  JGD_TOKEN_USED_UP: entry(401, '`jangada token add`'),
  /**
   * This boot nonce belongs to another cluster, machine or address, is older than ten minutes, or is from before a
   * rotation of the CA.
   */
  JGD_NONCE_INVALID: entry(401, 'boot the machine again'),
  /** Another key has already used this nonce: someone copied it. */
  JGD_NONCE_REUSED: entry(401, 'check which machines are on the boot link'),
  /** The certificate belongs to another cluster. To join this cluster, empty the state directory. */
  JGD_WRONG_CLUSTER: entry(403, 'check the address'),
  /**
   * The node at that address does not belong to the token's cluster. Nothing secret was sent. Just after a rotation of
   * the CA, try again in a minute.
   */
  JGD_PIN_MISMATCH: entry(502, 'check the address and the token'),
  /**
   * A machine that was admitted as a worker answers at that address, and no voter that it names does. Nothing secret was
   * sent.
   */
  JGD_NOT_A_VOTER: entry(502, 'use the address of a machine that may vote'),
  /** The cluster does not know the key of this machine. */
  JGD_KEY_UNKNOWN: entry(403, 'join the machine again'),
  /** The machine waits until an operator admits it. */
  JGD_ADMISSION_PENDING: entry(202, '`jangada machine admit ID`'),
  /** The machine has no disk that it may use; the message has the reason for each disk. */
  JGD_NO_DISK: entry(409, '`jangada docs boot-disks`'),
  /** A machine with this id is ready in the cluster, with another key. */
  JGD_MACHINE_LIVE: entry(409, 'stop that machine, or wait until it is `lost`'),
  /** The state directory already belongs to a cluster. */
  JGD_ALREADY_INITIALIZED: entry(409, '`jangada daemon`; to leave, empty the directory'),
  /** The state directory belongs to no cluster. */
  JGD_NOT_INITIALIZED: entry(409, '`jangada init` or `jangada join`'),
  /**
   * This state directory was created on another machine: it was copied, its disk was moved, or the mainboard was
   * replaced. If the disk has moved for good and the old machine is off, run `jangada machine accept-hardware` once.
   */
  JGD_OTHER_HARDWARE: entry(409, 'on a copy, empty the state directory and join again'),
  /** Another running machine has the same identity: one of the two is a copy. */
  JGD_IDENTITY_IN_USE: entry(409, 'on the copy, empty the state directory and join again'),
  /** `init` or `join` has found that this machine lacks something that a node needs. Nothing was changed. */
  JGD_CHECK_FAILED: entry(
    409,
    'fix what `jangada doctor` shows, or go on anyway with `--no-check`',
  ),
  // engine and agent
  /** The machine's container engine does not answer. */
  JGD_ENGINE_DOWN: entry(
    503,
    'see `jangada doctor`: the machine may be overloaded. If the engine is stopped: `systemctl start docker`',
  ),
  /**
   * The machine's fencer does not answer; units with `Fencing=stop` do not start there. `jangada daemon` restarts it.
   */
  JGD_FENCER_DOWN: entry(503, "read the fencer's log"),
  /** A warning: containers die when this engine restarts. */
  JGD_ENGINE_NO_LIVE_RESTORE: entry(
    200,
    '`"live-restore": true` in `/etc/docker/daemon.json`, then `systemctl reload docker`',
    0,
  ),
  /**
   * A warning: the engine's disk is fuller than the configured limit, and no image is left that the agent may remove.
   */
  JGD_ENGINE_DISK: entry(200, 'free space: `docker system df`', 0),
  /** The machine could not pull a container image. */
  JGD_IMAGE_PULL: entry(502, 'check the image name, and that the machine reaches the registry'),
  /** A container image is not on the machine, and was not pulled or is not allowed to be pulled. */
  JGD_IMAGE_MISSING: entry(404, 'import it there, or allow the pull'),
  /** The machine that has to answer this request does not answer. */
  JGD_MACHINE_UNREACHABLE: entry(502, '`jangada machines`'),

  // BMCs
  /** The BMC does not answer. */
  JGD_BMC_SILENT: entry(
    502,
    'check its address, that the protocol is enabled, and that the voters reach it',
  ),
  /** The BMC does not know the user, or does not let the user switch the power. */
  JGD_BMC_USER: entry(502, 'give it a user with the role Operator, and add it again'),
  /** The BMC has another password. With Redfish, the user may also be unknown. */
  JGD_BMC_PASSWORD: entry(502, 'add it again with the right password'),
  /** The BMC has another certificate or system UUID than when it was added. It got no command. */
  JGD_BMC_CHANGED: entry(502, 'if you have replaced it, remove it and add it again'),
  /** The BMC refuses a command, does not carry it out, or gives an answer that cannot be understood. */
  JGD_BMC_REFUSED: entry(502, 'look into the log of the BMC'),

  // backups
  /** The passphrase does not open the repository. */
  JGD_BACKUP_PASSPHRASE: entry(400, 'give the passphrase with which the repository was created'),
  /** The target can be reached, but has no repository. */
  JGD_BACKUP_NO_REPOSITORY: entry(
    404,
    'check the path, and that its disk is mounted on that machine',
  ),
  /** The target of a backup is full. Earlier backups are unchanged. */
  JGD_BACKUP_NO_SPACE: entry(507, 'free space there, or keep fewer backups'),
  /** restic cannot use the target. The message has its last output. */
  JGD_BACKUP_TARGET: entry(
    502,
    'check the address and the keys, and that the voters reach the target',
  ),
  /** Data of a backup is missing or damaged, or is from a newer release. A restore installs no damaged volume. */
  JGD_BACKUP_DAMAGED: entry(
    502,
    'choose another backup with `--backup ID`, and make a new one in a new repository',
  ),
  /** A backup, a verification or a restore was cancelled, or was interrupted too often. */
  JGD_BACKUP_INTERRUPTED: entry(502, 'run the command again'),
  /** A restore would replace the data of a volume, and has changed nothing. */
  JGD_VOLUME_EXISTS: entry(409, 'restore it beside the existing one with `--volume NAME --as NEW`'),
  /** Other clusters have backups in the repository, so it is unclear which one is meant. Nothing was changed. */
  JGD_BACKUP_AMBIGUOUS: entry(409, 'choose one with `--backup ID`'),

  // volumes
  /** The volume must stay where it is: no other machine may run its units, or they have other data on this one. */
  JGD_VOLUME_TIED: entry(409, '`jangada docs volumes`'),
  /** The volume's data cannot be read: its machine is not ready, or the volume is missing there. */
  JGD_VOLUME_UNAVAILABLE: entry(409, 'bring the machine back, or `jangada volume failover NAME`'),
  /** A failover could lose too much, or give the volume two writers. Nothing was changed. */
  JGD_FAILOVER_REFUSED: entry(409, '`jangada volumes` shows the copies'),
  /** A machine has too little space for the data of a volume. The volume is unchanged. */
  JGD_VOLUME_NO_SPACE: entry(507, 'free space on that machine, or choose another one'),
  /** A copy of the volume would lack something that the message names. The volume is unchanged. */
  JGD_VOLUME_INCOMPLETE: entry(
    409,
    'remove it from the volume, or see what a copy keeps: `jangada docs volume-pool`',
  ),
  /** An operation on a volume was cancelled or interrupted. The volume is unchanged. */
  JGD_VOLUME_INTERRUPTED: entry(502, 'run the command again'),

  // certificates
  /** The uploaded certificate or its key cannot be used; the message says why. */
  JGD_CERTIFICATE_INVALID: entry(
    422,
    'give the chain and then its key, both as PEM: `jangada docs certificates`',
  ),
  /** The ACME directory does not answer, is not trusted, or is no ACME directory; the message has the cause. */
  JGD_ACME_DIRECTORY: entry(
    422,
    'check the URL; for a private CA, also set `acme-root`: `jangada docs certificates`',
  ),
  // boot
  /** The interface does not exist or has no IPv4 address. */
  JGD_LINK_UNKNOWN: entry(400, '`ip addr`'),
  /** Another process uses the port. */
  JGD_PORT_TAKEN: entry(409, '`ss -lnp`; often dnsmasq on 67 or 69'),
  /**
   * An alarm: another DHCP server answers on a boot link on which this cluster assigns addresses. Remove one of the
   * two, or let the other one assign the addresses.
   */
  JGD_FOREIGN_DHCP: entry(409, '`jangada boot subnet set SUBNET dhcp=proxy`'),
  /**
   * The boot link has no free address, or machines that are not yet admitted have used up their share of the
   * addresses. `jangada machines --pending` lists those machines.
   */
  JGD_POOL_FULL: entry(503, 'admit them, or widen the range: `jangada boot subnet set`'),
  /** This node does not have the boot file. */
  JGD_ASSET_MISSING: entry(404, '`jangada boot image ls` shows which nodes have it'),
  /** A file was changed or truncated during the transfer; nothing was kept. */
  JGD_DIGEST_MISMATCH: entry(422, 'transfer it again'),
  /** The archive is not a system image that this version supports. */
  JGD_IMAGE_FORMAT: entry(422, 'build it with `jangada boot image build`'),
  // rack and environment
  /** The command needs root. */
  JGD_NEEDS_ROOT: entry(500, 'run it as root'),
  /** The command needs Linux. */
  JGD_NEEDS_LINUX: entry(500, 'use a Debian 12 machine'),
  /** The rack is in the wrong state for this command, or a part of it did not start. */
  JGD_RACK: entry(500, 'read the last log lines in the message'),
  /** A program is missing; the message names its package. */
  JGD_TOOL_MISSING: entry(500, 'install it, or `npm run setup`'),
  /** A program that Jangada started has failed. */
  JGD_COMMAND_FAILED: entry(500, 'read its last output in the message'),
  /** No node answers at that address. */
  JGD_UNREACHABLE: entry(502, 'check that the node is up and the port is open'),
  /** A bug in Jangada, or a case that it does not handle. */
  JGD_INTERNAL: entry(500, "the node's log has the cause; please report it"),
} as const

export type ErrorCode = keyof typeof errorCodes

/** The body of an error response of the API: `{"error": {"code", "message", "hint"?, "details"?}}`. */
export interface ErrorBody {
  readonly code: ErrorCode
  readonly message: string
  readonly hint?: string
  readonly details?: unknown
}

export class JangadaError extends Error {
  override readonly name = 'JangadaError'
  readonly code: ErrorCode
  readonly hint: string | undefined
  readonly details: unknown

  constructor(
    code: ErrorCode,
    message: string,
    options: { hint?: string | undefined; details?: unknown; cause?: unknown } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.code = code
    this.hint = options.hint
    this.details = options.details
  }

  get status(): number {
    return errorCodes[this.code].status
  }

  toBody(): ErrorBody {
    return {
      code: this.code,
      message: this.message,
      ...(this.hint === undefined ? {} : { hint: this.hint }),
      ...(this.details === undefined ? {} : { details: this.details }),
    }
  }

  /** A code that this release does not know becomes JGD_INTERNAL. */
  static fromBody(body: Omit<ErrorBody, 'code'> & { readonly code: string }): JangadaError {
    const { code, message, hint, details } = body
    const known = code in errorCodes ? (code as ErrorCode) : 'JGD_INTERNAL'
    return new JangadaError(known, message, { hint, details })
  }
}

/**
 * The container engine has refused a request, and `message` is the engine's text. The error code only tells callers how
 * to react. `describeError` omits the code, because it would mislead the user, who did not send that request.
 */
export class EngineRefusal extends JangadaError {}

export const isJangadaError = (error: unknown, code?: ErrorCode): error is JangadaError =>
  error instanceof JangadaError && (code === undefined || error.code === code)

/** Formats `error` with its causes as one line for a log or a message. Leaves out causes that the line already quotes. */
export function describeError(error: unknown): string {
  const text = ownTextOf(error)
  return `${text}${describeCauses(error, text)}`
}

function ownTextOf(error: unknown): string {
  if (error instanceof EngineRefusal) return error.message
  if (error instanceof JangadaError) return `${error.code}: ${error.message}`
  return error instanceof Error ? error.message : String(error)
}

/** `described` holds the error texts that are already in the output line. */
function describeCauses(error: unknown, described: string): string {
  if (!(error instanceof Error) || error.cause === undefined) return ''
  const { cause } = error
  const text = ownTextOf(cause)
  const isQuoted = described.includes(cause instanceof Error ? cause.message : text)
  if (isQuoted) return describeCauses(cause, described)
  return ` (${text}${describeCauses(cause, `${described}\n${text}`)})`
}
