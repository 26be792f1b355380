/**
 * The form of a backup in a repository. Each part is a snapshot of its own. restic stores a stream that was cut as a good
 * snapshot, so the **manifest**, which names the parts, is written last, and only the parts of a manifest count.
 */
import * as Type from 'typebox'
import { concat, fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { keptBackups } from '../../core/backups/retention.ts'
import { count, hexId, timeMs, version } from '../../core/records/fields.ts'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import type { BackupSettings } from '../../core/records/schemas/backup.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'
import type { Repository, RepositorySnapshot } from '../../ports/files/repository.ts'

const manifestFile = 'manifest.json'
const [partTag, manifestTag] = ['jangada', 'manifest']

const manifestSchema = Type.Object({
  v: version,
  clusterId: hexId,
  startedMs: timeMs,
  /** By file name: `records.jsonl`, `VOLUME.tar` and `DIGEST.blob`. */
  parts: Type.Record(
    Type.String(),
    Type.Object({ snapshot: Type.String({ pattern: '^[0-9a-f]{8}$' }), bytes: count }),
  ),
  /** The files that could not be read. A backup without them is partial. */
  missing: Type.Array(Type.String()),
})
export type Manifest = Type.Static<typeof manifestSchema>
const isManifest = schemaGuard(manifestSchema)

/** The tags of a manifest's snapshot have these facts, so that one call of restic lists all backups. */
export const backupSchema = Type.Object(
  {
    id: Type.String(),
    clusterId: Type.String(),
    startedMs: Type.Number(),
    isComplete: Type.Boolean(),
    volumes: Type.Number(),
    bytes: Type.Number({ description: 'Before compression and deduplication.' }),
  },
  { title: 'Backup' },
)
export type Backup = Type.Static<typeof backupSchema>

/** Newest first. */
export const backupsOf = (snapshots: readonly RepositorySnapshot[]): Backup[] =>
  snapshots
    .filter(({ tags }) => tags.includes(partTag) && tags.includes(manifestTag))
    .map(({ id, host: clusterId, tags }) => {
      const [startedMs = 0, volumes = 0, bytes = 0, missing] = summaryTags.map((name) =>
        Number(tags.find((tag) => tag.startsWith(`${name}=`))?.slice(name.length + 1)),
      )
      return { id, clusterId, startedMs, volumes, bytes, isComplete: missing === 0 }
    })
    .toSorted((a, b) => b.startedMs - a.startedMs)

const summaryTags = ['started', 'volumes', 'bytes', 'missing']

export const damagedError = (message: string): JangadaError =>
  new JangadaError('JGD_BACKUP_DAMAGED', message)

/** Reads and writes the backups of one repository, and counts the bytes. */
export class Backups {
  bytes = 0
  readonly repository: Repository
  readonly #clusterId: string

  constructor(repository: Repository, clusterId: string) {
    this.repository = repository
    this.#clusterId = clusterId
  }

  /** Adds a part to a manifest that is not written yet. */
  async writePart({ parts }: Manifest, file: string, content: Bytes): Promise<void> {
    const [about, before] = [{ host: this.#clusterId, tags: [partTag] }, this.bytes]
    const snapshot = await this.repository.write(file, about, this.#counted(content))
    parts[file] = { snapshot, bytes: this.bytes - before }
  }

  /** Throws JGD_BACKUP_DAMAGED at its end unless the part has the size that was written. */
  async *readPart({ parts }: Manifest, file: string): Bytes {
    const [part, before] = [parts[file], this.bytes]
    if (part !== undefined) yield* this.#counted(this.repository.read(file, part.snapshot))
    if (this.bytes - before !== part?.bytes) throw damagedError(`${file} is incomplete`)
  }

  async *#counted(chunks: Bytes): Bytes {
    for await (const chunk of chunks) {
      this.bytes += chunk.length
      yield chunk
    }
  }

  /** Resolves with the id of the backup. */
  writeManifest(manifest: Manifest): Promise<string> {
    const { startedMs, parts, missing } = manifest
    const volumes = Object.keys(parts).filter((file) => file.endsWith('.tar'))
    const bytes = Object.values(parts).reduce((sum, part) => sum + part.bytes, 0)
    const facts = [Math.floor(startedMs), volumes.length, bytes, missing.length]
    const tags = [partTag, manifestTag, ...summaryTags.map((name, at) => `${name}=${facts[at]}`)]
    const content = utf8(JSON.stringify(manifest, undefined, 1))
    return this.repository.write(manifestFile, { host: this.#clusterId, tags }, content)
  }

  /** Rejects with JGD_BACKUP_DAMAGED if the manifest is from a newer release. */
  async readManifest(id: string): Promise<Manifest> {
    const chunks: Uint8Array[] = []
    for await (const chunk of this.repository.read(manifestFile, id)) chunks.push(chunk)
    const value: unknown = JSON.parse(fromUtf8(concat(chunks)))
    if (isManifest(value)) return value
    throw damagedError(`backup ${id} needs a newer release`)
  }

  /** Without `id`, the newest complete backup of any cluster. Rejects with JGD_NOT_FOUND. */
  async find(id: string | undefined): Promise<{ backup: Backup; manifest: Manifest }> {
    const all = backupsOf(await this.repository.list())
    const backup = all.find((each) => (id === undefined ? each.isComplete : each.id === id))
    if (backup === undefined) {
      const message = `the repository has no ${id === undefined ? 'complete backup' : `backup ${id}`}`
      throw new JangadaError('JGD_NOT_FOUND', message, { hint: 'jangada backup ls TARGET' })
    }
    return { backup, manifest: await this.readManifest(backup.id) }
  }

  /**
   * Deletes this cluster's snapshots that no kept backup names. It never touches those of other clusters, and always keeps
   * the backup `newest`, whatever the clocks have said.
   */
  async prune(keep: BackupSettings['keep'], newest: string | undefined): Promise<void> {
    const own = (await this.repository.list()).filter(
      ({ host, tags }) => host === this.#clusterId && tags.includes(partTag),
    )
    const kept = [...keptBackups(backupsOf(own), keep)].map(({ id }) => id)
    const used = new Set([...kept, ...(newest === undefined ? [] : [newest])])
    for (const id of [...used]) {
      const { parts } = await this.readManifest(id)
      for (const { snapshot } of Object.values(parts)) used.add(snapshot)
    }
    const unused = own.flatMap(({ id }) => (used.has(id) ? [] : id))
    if (unused.length > 0) await this.repository.forget(unused)
  }
}
