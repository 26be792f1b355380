/**
 * The form of a backup in a repository. Each part is a snapshot of its own. restic stores a stream that was cut as a good
 * snapshot, so the **manifest**, which names the parts, is written last, and only the parts of a manifest count.
 */
import * as Type from 'typebox'
import { isAccepted, type Omission } from '../../base/backups/omissions.ts'
import { concat, fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { count, hexId, timeMs, version } from '../../core/records/fields.ts'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import { omissionSchema } from '../../core/records/schemas/backup.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'
import type { Repository, RepositorySnapshot } from '../../ports/files/repository.ts'

export const recordsFile = 'records.jsonl'
const manifestFile = 'manifest.json'
const partTag = 'jangada'
const manifestTag = 'manifest'

const manifestSchema = Type.Object({
  v: version,
  clusterId: hexId,
  startedMs: timeMs,
  /** That of the store when the backup began, or one above the last backup's. It orders the backups of one cluster, also if a clock was wrong. */
  revision: count,
  /** By file name: `records.jsonl`, `VOLUME.tar` and `DIGEST.blob`. */
  parts: Type.Record(
    Type.String(),
    Type.Object({ snapshot: Type.String({ pattern: '^[0-9a-f]{8}$' }), bytes: count }),
  ),
  /** The files that could not be read. A backup without them is partial. */
  missing: Type.Array(Type.String()),
  /** The data that the backup has not tried to read. */
  leftOut: Type.Array(omissionSchema),
  /** Each project, with the files that it needs. */
  projects: Type.Array(Type.Object({ name: Type.String(), files: Type.Array(Type.String()) })),
})
export type Manifest = Type.Static<typeof manifestSchema>
const isManifest = schemaGuard(manifestSchema)

/** The tags of a manifest's snapshot have the required facts, so that one call of restic lists all backups. */
export const backupSchema = Type.Object(
  {
    id: Type.String(),
    clusterId: Type.String(),
    startedMs: Type.Number(),
    revision: Type.Number({ description: 'Orders the backups of one cluster.' }),
    state: Type.Enum(['complete', 'limited', 'partial'], {
      description:
        '`limited`: units keep data that no backup can have, and that is not excluded. `partial`: something could not be read.',
    }),
    volumes: Type.Number(),
    bytes: Type.Number({ description: 'Before compression and deduplication.' }),
    gaps: Type.Optional(
      Type.Object(
        { missing: Type.Array(Type.String()), leftOut: Type.Array(omissionSchema) },
        {
          description: 'What it lacks, up to 256 of each. Only for the newest backup of a cluster.',
        },
      ),
    ),
  },
  { title: 'Backup' },
)
export type Backup = Type.Static<typeof backupSchema>

const summaryTags = ['started', 'revision', 'volumes', 'bytes', 'missing', 'unprotected']

function backupOf({ id, host: clusterId, tags }: RepositorySnapshot): Backup {
  const [startedMs = 0, revision = 0, volumes = 0, bytes = 0, missing, unprotected] =
    summaryTags.map((name) =>
      Number(tags.find((tag) => tag.startsWith(`${name}=`))?.slice(name.length + 1) ?? 0),
    )
  const state = stateOf(missing === 0, unprotected === 0)
  return { id, clusterId, startedMs, revision, state, volumes, bytes }
}

function stateOf(hasReadAll: boolean, coversAll: boolean): Backup['state'] {
  if (!hasReadAll) return 'partial'
  return coversAll ? 'complete' : 'limited'
}

export const isPart = ({ tags }: RepositorySnapshot): boolean => tags.includes(partTag)

/** The backups of one cluster are next to each other, the newest first. The cluster with the latest start comes first. */
export function backupsOf(snapshots: readonly RepositorySnapshot[]): Backup[] {
  const all = snapshots
    .filter((each) => isPart(each) && each.tags.includes(manifestTag))
    .map(backupOf)
    .toSorted((a, b) => b.startedMs - a.startedMs)
  return [...Map.groupBy(all, ({ clusterId }) => clusterId).values()].flatMap((own) =>
    own.toSorted((a, b) => b.revision - a.revision),
  )
}

/** A backup with its manifest. */
export interface Inspected extends Backup {
  readonly manifest: Manifest
  /** The files whose snapshots are no longer in the repository. */
  readonly lost: readonly string[]
}

/** The files whose snapshots are not among `listed`. */
export const lostOf = (parts: Manifest['parts'], listed: ReadonlySet<string>): string[] =>
  Object.entries(parts).flatMap(([file, { snapshot }]) => (listed.has(snapshot) ? [] : file))

const volumeOfFile = (file: string): string => file.replace(/\.tar$/, '')

/** The volumes that can be restored from the backup. */
export function volumesIn({ manifest, lost }: Pick<Inspected, 'manifest' | 'lost'>): string[] {
  if (lost.includes(recordsFile)) return []
  const files = Object.keys(manifest.parts).filter((file) => !lost.includes(file))
  return files.filter((file) => file.endsWith('.tar')).map(volumeOfFile)
}

/** The volumes and other files that the backup was to have, but has not. */
export const lackedBy = ({ manifest, lost }: Pick<Inspected, 'manifest' | 'lost'>): string[] =>
  [...manifest.missing, ...lost].map(volumeOfFile)

/** Like `lackedBy`, with the volumes of removed machines. Undefined if the backup has no such project. */
export function lackedByProject({ manifest, lost }: Inspected, project: string) {
  const files = manifest.projects.find(({ name }) => name === project)?.files
  if (files === undefined) return undefined
  const orphaned = manifest.leftOut.filter(({ reason }) => reason === 'removed-machine')
  const lacked = new Set([
    ...manifest.missing,
    ...lost,
    ...orphaned.map(({ name }) => `${name}.tar`),
  ])
  return [recordsFile, ...files].filter((file) => lacked.has(file)).map(volumeOfFile)
}

export const unprotectedOf = (leftOut: readonly Omission[]): Omission[] =>
  leftOut.filter((each) => !isAccepted(each))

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
    const about = { host: this.#clusterId, tags: [partTag] }
    const before = this.bytes
    const snapshot = await this.repository.write(file, about, this.#counted(content))
    parts[file] = { snapshot, bytes: this.bytes - before }
  }

  /** Throws JGD_BACKUP_DAMAGED at its end unless the part has the size that was written. */
  async *readPart({ parts }: Manifest, file: string): Bytes {
    const part = parts[file]
    const before = this.bytes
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
    const { startedMs, revision, parts, missing, leftOut } = manifest
    const volumes = volumesIn({ manifest, lost: [] }).length
    const bytes = Object.values(parts).reduce((sum, part) => sum + part.bytes, 0)
    const unprotected = unprotectedOf(leftOut).length
    const facts = [Math.floor(startedMs), revision, volumes, bytes, missing.length, unprotected]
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

  /** `listed`: the ids of all snapshots. Rejects like `readManifest`. */
  async inspect(backup: Backup, listed: ReadonlySet<string>): Promise<Inspected> {
    const manifest = await this.readManifest(backup.id)
    return { ...backup, manifest, lost: lostOf(manifest.parts, listed) }
  }
}
