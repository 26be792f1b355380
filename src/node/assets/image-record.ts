/**
 * Reads the store's record of a system image. The record contains the manifest as text, which
 * `base/machines/image-manifest.ts` checks.
 */
import type { SystemImageRecord } from '../../core/records/schemas/boot.ts'
import { manifestOf } from '../cluster-state/image-versions.ts'
import type { StoredImage } from './assets.ts'

/** Returns undefined if the image has an unknown format from a later release. */
export function readImageRecord(record: SystemImageRecord): StoredImage | undefined {
  const manifest = manifestOf(record)
  return manifest && { sha256: record.sha256, manifest }
}
