/**
 * Gives containers the secrets of their units. Before each start, the agent asks a voter for the secrets and
 * writes them to files in memory, which the container mounts. While no voter answers, a partitioned machine can still
 * restart its containers: it uses values that it has read since it got the unit's pointer, and writes an event. Older
 * values may be those that the pointer is meant to replace, so without newer ones the start waits.
 */
import { serialQueue } from '../../../base/concurrency/serial-queue.ts'
import { fromUtf8, utf8 } from '../../../base/encoding/bytes.ts'
import type { ContainerSpec, Mount } from '../../../base/units/container-spec.ts'
import { describeError, JangadaError } from '../../../base/errors.ts'
import type { UnitName } from '../../../base/ids.ts'
import { parseEnvironmentFile } from '../../../core/units/syntax/environment.ts'
import { redactSecrets } from '../../../core/units/redaction.ts'
import { historyLength } from '../../../core/records/schemas/service.ts'
import type { SecretUse } from '../../../core/units/secret-uses.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { SecretFile, SecretFiles } from '../../../ports/files/secret-files.ts'
import type { NewEvent } from '../../cluster-state/events.ts'
import { isSecretRefusal } from '../../secrets/calls.ts'
import type { SecretRequest } from '../../secrets/secrets.ts'

/** After this time without a response, a start uses the values that the machine has. */
const responseTimeoutMs = 3000
const firstRetryMs = 1000
/**
 * The longest pause between retries. It is long, because every machine retries if a global unit's secret is missing.
 */
const retryMsMax = 15_000

/** The values of secrets, by the name of the secret. */
type Values = ReadonlyMap<string, Uint8Array>

interface SavedValues {
  readonly values: Values
  /** The pointers that the unit had before the values were read, the newest first. A rollback returns to an earlier one. */
  readonly hashes: readonly string[]
}

interface WantedSecrets {
  readonly unit: UnitName
  readonly hash: string
  readonly uses: readonly SecretUse[]
}

export interface UnitSecretsOptions {
  /**
   * Asks the voters for a secret. Rejects with JGD_NOT_FOUND or JGD_FORBIDDEN when a voter refuses, and with
   * another error when none answers.
   */
  readonly fetchSecret: (request: SecretRequest) => Promise<Uint8Array>
  readonly secretFiles: SecretFiles
  readonly clock: Clock
  readonly log: Log
  readonly onEvent: (event: NewEvent) => void
}

export class UnitSecrets {
  readonly #options: UnitSecretsOptions
  /** The values of each unit's last start. Invariant: they are also in the unit's files. */
  readonly #lastValues = new Map<string, SavedValues>()
  /** The values that an update has read before it stops the old container. */
  readonly #nextValues = new Map<string, SavedValues>()
  /** The units that have started without an answer since their last one. Each has had its event. */
  readonly #unconfirmed = new Set<string>()
  /** The units that still need their secret files: those that are placed here or have a container. */
  #needed: Pick<ReadonlySet<string>, 'has'> | undefined
  /** Serializes the changes to the files. */
  readonly #change = serialQueue()

  constructor(options: UnitSecretsOptions) {
    this.#options = options
  }

  /**
   * Reads the values that the previous agent has written. Never rejects, because the voters can supply the values
   * again.
   */
  async load(): Promise<void> {
    const { secretFiles, log } = this.#options
    try {
      for (const unit of await secretFiles.units()) {
        const files = await secretFiles.read(unit)
        this.#lastValues.set(unit, {
          values: new Map([...files].filter(([name]) => !name.includes(useIndexSeparator))),
          hashes: fromUtf8(files.get(hashesFile) ?? new Uint8Array()).split('\n'),
        })
      }
    } catch (error) {
      log.warn('cannot read the secrets of units in memory', { cause: describeError(error) })
    }
  }

  /**
   * Adds the secrets to the spec of a container that is about to start. Waits while a secret cannot be read, and
   * reports why. Rejects when `signal` aborts.
   */
  async addToContainer(
    container: ContainerSpec,
    wanted: WantedSecrets,
    report: (message: string) => void,
    signal: AbortSignal,
  ): Promise<ContainerSpec> {
    const { unit, uses } = wanted
    if (uses.length === 0) {
      if (this.#lastValues.has(unit)) await this.#change(() => this.#forget(unit))
      return container
    }
    for (let pauseMs = firstRetryMs; ; pauseMs = Math.min(2 * pauseMs, retryMsMax)) {
      try {
        const values = await this.#valuesForStart(wanted)
        // The unit may have a newer pointer by now, and newer values.
        signal.throwIfAborted()
        const directory = await this.#write(wanted, values)
        return withSecrets(container, uses, values, directory)
      } catch (error) {
        signal.throwIfAborted()
        // An operator has removed the secret, or the unit is no longer allowed to use it. Delete the saved values too.
        if (isSecretRefusal(error)) await this.#change(() => this.#forget(unit))
        report(`waits for its secrets: ${reasonOf(error)}`)
      }
      await sleep(this.#options.clock, pauseMs, signal)
      signal.throwIfAborted()
    }
  }

  /**
   * Reads the secrets of an update while the old container runs. Resolves with the reason if a voter refuses one. Waits
   * while no voter answers, which is no fault of the update. Rejects when `signal` aborts.
   */
  async fetchAhead(
    wanted: WantedSecrets,
    report: (message: string) => void,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    this.#nextValues.delete(wanted.unit)
    if (wanted.uses.length === 0) return undefined
    for (let pauseMs = firstRetryMs; ; pauseMs = Math.min(2 * pauseMs, retryMsMax)) {
      try {
        const values = await this.#fetchAll(wanted)
        signal.throwIfAborted()
        this.#nextValues.set(wanted.unit, { values, hashes: [wanted.hash] })
        return undefined
      } catch (error) {
        signal.throwIfAborted()
        if (isSecretRefusal(error)) return reasonOf(error)
        report(`waits for its secrets: ${reasonOf(error)}`)
      }
      await sleep(this.#options.clock, pauseMs, signal)
      signal.throwIfAborted()
    }
  }

  /** Removes the files of all units that are not in `needed`. */
  keepOnly(needed: Pick<ReadonlySet<string>, 'has'>): void {
    this.#needed = needed
    for (const unit of [...this.#lastValues.keys(), ...this.#nextValues.keys()]) {
      if (!needed.has(unit)) void this.#change(() => this.#removeUnneeded(unit))
    }
  }

  /** Redacts the unit's secrets in a text that other machines and users will read. */
  redact(unit: string, text: string): string {
    const values = this.#lastValues.get(unit)?.values
    if (values === undefined) return text
    const secrets = [...values.values()].map(fromUtf8)
    // A secret may be an environment file, and a program may print individual values from it.
    const variables = secrets.flatMap(parseEnvironmentFile).map(([, value]) => value)
    return redactSecrets(text, [...secrets, ...variables])
  }

  async #fetchAll({ unit, uses }: WantedSecrets): Promise<Values> {
    const names = [...new Set(uses.map(({ name }) => name))]
    const values = await Promise.all(names.map((name) => this.#options.fetchSecret({ unit, name })))
    this.#unconfirmed.delete(unit)
    return new Map(names.map((name, at) => [name, values[at] as Uint8Array]))
  }

  async #valuesForStart(wanted: WantedSecrets): Promise<Values> {
    const { log, onEvent } = this.#options
    const { unit, hash, uses } = wanted
    const saved = [this.#nextValues.get(unit), this.#lastValues.get(unit)].find(
      (each) => each?.hashes.includes(hash) && uses.every(({ name }) => each.values.has(name)),
    )
    if (saved === undefined) return this.#fetchAll(wanted)
    try {
      return await this.#withTimeout(this.#fetchAll(wanted))
    } catch (error) {
      if (isSecretRefusal(error)) throw error
      const message = `${unit} starts with the last known values of its secrets, because no voter answers`
      log.warn(message, { cause: describeError(error) })
      if (!this.#unconfirmed.has(unit))
        onEvent({ kind: 'unit.secrets-unconfirmed', severity: 'warning', message, unit })
      this.#unconfirmed.add(unit)
      return saved.values
    }
  }

  async #withTimeout<T>(response: Promise<T>): Promise<T> {
    const { clock } = this.#options
    return new Promise((resolve, reject) => {
      const timer = clock.after(responseTimeoutMs, () => {
        reject(new JangadaError('JGD_UNREACHABLE', 'no voter has answered in time'))
      })
      response.then(resolve, reject).finally(() => timer.cancel())
    })
  }

  /**
   * Writes one file for each secret and one for each mount. After a restart of the agent, `load` reads the per-secret
   * files. Resolves with the directory that contains all the files.
   */
  #write({ unit, hash, uses }: WantedSecrets, values: Values): Promise<string> {
    const valueFiles = [...values].map(([name, bytes]) => ({ ...rootOnly, name, bytes }))
    const mountedFiles = uses.flatMap((use, at): SecretFile[] => {
      if (use.kind !== 'file') return []
      const { uid, gid, mode } = use
      return [{ name: fileNameOf(use, at), bytes: valueOf(values, use), uid, gid, mode }]
    })
    return this.#change(async () => {
      const earlier = this.#lastValues.get(unit)?.hashes ?? []
      const hashes = [...new Set([hash, ...earlier])].slice(0, historyLength)
      const directory = await this.#options.secretFiles.write(unit, [
        ...valueFiles,
        ...mountedFiles,
        // It comes last, so that an interrupted write does not vouch for older values.
        { ...rootOnly, name: hashesFile, bytes: utf8(hashes.join('\n')) },
      ])
      this.#lastValues.set(unit, { values, hashes })
      this.#nextValues.delete(unit)
      return directory
    })
  }

  async #removeUnneeded(unit: string): Promise<void> {
    // The unit may have been placed again in the meantime.
    if (this.#needed?.has(unit) === false) await this.#forget(unit)
  }

  async #forget(unit: string): Promise<void> {
    this.#nextValues.delete(unit)
    this.#unconfirmed.delete(unit)
    try {
      await this.#options.secretFiles.remove(unit)
      this.#lastValues.delete(unit)
    } catch (error) {
      this.#options.log.warn('cannot remove the secrets of a unit', {
        unit,
        cause: describeError(error),
      })
    }
  }
}

/** Files for mounts are named `SECRET@INDEX`. INDEX is the mount's position in the unit's list of secret uses. */
const useIndexSeparator = '@'
const hashesFile = `${useIndexSeparator}hashes`
const rootOnly = { uid: 0, gid: 0, mode: 0o400 }

const fileNameOf = ({ name }: SecretUse, at: number): string => `${name}${useIndexSeparator}${at}`

const valueOf = (values: Values, { name }: SecretUse): Uint8Array =>
  values.get(name) ?? new Uint8Array()

function withSecrets(
  container: ContainerSpec,
  uses: readonly SecretUse[],
  values: Values,
  directory: string,
): ContainerSpec {
  const mounts: Mount[] = []
  const variables = new Map<string, string>()
  for (const [at, use] of uses.entries()) {
    if (use.kind === 'variable') variables.set(use.variable, textOf(values, use))
    else if (use.kind === 'variables') {
      for (const [name, value] of parseEnvironmentFile(textOf(values, use)))
        variables.set(name, value)
    } else {
      const Source = `${directory}/${fileNameOf(use, at)}`
      mounts.push({ Type: 'bind', Source, Target: use.path, ReadOnly: true })
    }
  }
  const { HostConfig, Env = [] } = container
  // Drop duplicates: if a variable is defined twice, a shell and a C library read different values.
  const otherVariables = Env.filter((line) => !variables.has(line.split('=', 1)[0] ?? ''))
  const secretVariables = [...variables].map(([name, value]) => `${name}=${value}`)
  return {
    ...container,
    ...(variables.size > 0 && { Env: [...otherVariables, ...secretVariables] }),
    ...(mounts.length > 0 && {
      HostConfig: { ...HostConfig, Mounts: [...(HostConfig?.Mounts ?? []), ...mounts] },
    }),
  }
}

function textOf(values: Values, use: SecretUse): string {
  const text = fromUtf8(valueOf(values, use))
  if (!text.includes('\0')) return text
  throw new JangadaError('JGD_UNIT_UNSUPPORTED', `the secret ${use.name} is binary`, {
    hint: 'a variable can only hold text; mount the secret as a file',
  })
}

function reasonOf(error: unknown): string {
  if (!(error instanceof JangadaError)) return describeError(error)
  const { message, hint } = error
  return hint === undefined ? message : `${message}. Next: ${hint}`
}
