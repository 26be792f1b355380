/** Reads and writes `quorum-alert.json` in the state directory: the last loss of the quorum that this voter has seen. */
import * as Type from 'typebox'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import type { ClusterId } from '../../base/ids.ts'
import { alertSchema } from '../../core/records/schemas/alert.ts'
import { text, timeMs, version } from '../../core/records/fields.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import { checker } from '../wire/calls.ts'

const path = 'quorum-alert.json'
/** The timeout for writing the file. A hung disk may be the cause of the incident, and must not block the alert. */
const writeWaitMs = 5000

const incidentSchema = Type.Object({
  v: version,
  clusterId: text,
  /** A random id. The ids of the firing and resolved notifications derive from it, so a restart keeps them. */
  id: text,
  alert: alertSchema,
  /** When the voter lost contact. Absent once an event has recorded the return. */
  cutOffMs: Type.Optional(timeMs),
  /** Absent while the alert fires. */
  resolvedMs: Type.Optional(timeMs),
  /** The names of the receivers that still need the alert (`firing`) or its resolution (`resolved`). */
  waiting: Type.Object({ firing: Type.Array(text), resolved: Type.Array(text) }),
})
export type Incident = Type.Static<typeof incidentSchema>
const checkIncident = checker(incidentSchema)

export interface IncidentFileOptions {
  readonly clusterId: ClusterId
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
}

export class IncidentFile {
  readonly #options: IncidentFileOptions
  #lastWrite = Promise.resolve()

  constructor(options: IncidentFileOptions) {
    this.#options = options
  }

  /** Undefined if the file is missing, unreadable or from another cluster. Never rejects. */
  async read(): Promise<Incident | undefined> {
    const { disk, log, clusterId } = this.#options
    try {
      if (!(await disk.exists(path))) return undefined
      const incident = checkIncident(JSON.parse(fromUtf8(await disk.readFile(path))))
      return incident.clusterId === clusterId ? incident : undefined
    } catch (error) {
      log.warn(`cannot read ${path}`, { cause: describeError(error) })
      return undefined
    }
  }

  /** Resolves when the write has ended, or after `writeWaitMs`. Never rejects. */
  async write(incident: Incident): Promise<void> {
    const done = new AbortController()
    this.#lastWrite = this.#lastWrite.then(() => this.#replace(incident)).then(() => done.abort())
    await sleep(this.#options.clock, writeWaitMs, done.signal)
  }

  async #replace(incident: Incident): Promise<void> {
    const { disk, log } = this.#options
    try {
      await replaceFile(disk, path, utf8(JSON.stringify(incident)))
    } catch (error) {
      log.warn(`cannot write ${path}`, { cause: describeError(error) })
      // The old file may say that the alert still fires. After a restart, that would suppress the next alert, so
      // remove the file.
      if (incident.resolvedMs !== undefined) await disk.remove(path).catch(() => undefined)
    }
  }
}
