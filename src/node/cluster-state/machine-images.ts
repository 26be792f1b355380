/** Which system image a machine of the cluster gets. */
import { type ImageManifest, imageNameFor } from '../../base/machines/image-manifest.ts'
import { admissions, machines, profiles, systemImages } from '../../core/records/keyspace.ts'
import { versionKinds, versionName } from '../../core/upgrade/image-versions.ts'
import { listRecords } from './follow.ts'
import { manifestOf, readImageToBoot } from './image-versions.ts'
import { profileOfAdmitted } from './machine-profile.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'

/**
 * The version names of the image that a machine's profile specifies. The first is the version that a boot node would
 * give the machine now. Reads this node's copy of the store.
 */
export async function readImageNames(store: RecordReader, id: string): Promise<readonly string[]> {
  const admission = (await readLocalRecord(store, admissions, id))?.value
  const machine = (await readLocalRecord(store, machines, id))?.value
  if (admission === undefined || machine === undefined) return []
  const records = (await listRecords(store, profiles, 'local')).map(({ value }) => value)
  const profile = profileOfAdmitted(records, admission, machine)
  if (profile.image === undefined) return []
  const image = imageNameFor(profile.image, machine.architecture)
  const versions = versionKinds.map((kind) => versionName(image, kind))
  return [...new Set([await readImageToBoot(store, image, [id]), ...versions])]
}

/** The image that a machine of the cluster would get from a boot node now. Reads this node's copy of the store. */
export async function readNextImage(
  store: RecordReader,
  id: string,
): Promise<ImageManifest | undefined> {
  const [name] = await readImageNames(store, id)
  if (name === undefined) return undefined
  const manifest = manifestOf((await readLocalRecord(store, systemImages, name))?.value)
  return manifest?.joins === false ? undefined : manifest
}

/**
 * The only image that a worker may read. Undefined for a machine that has joined with a token: no boot node has ever
 * given it an image.
 */
export async function readWorkerImage(
  store: RecordReader,
  id: string,
): Promise<ImageManifest | undefined> {
  const admission = await readLocalRecord(store, admissions, id)
  return admission?.value.by === 'nonce' ? readNextImage(store, id) : undefined
}
