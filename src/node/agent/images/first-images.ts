/**
 * Records the image of a revision before its first container is created. Each machine proposes the image that it has under
 * the tag, the first proposal wins, and all machines get that one as the answer.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import type { PinnedImage } from '../../../base/units/image-digests.ts'
import { pointerOn, serviceOf } from '../../../base/units/services.ts'
import { registryDigest, text } from '../../../core/records/fields.ts'
import { placements, revisions, units } from '../../../core/records/keyspace.ts'
import {
  decideAndCommit,
  readLocalRecord,
  readRecord,
  type RecordStore,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { grantsAccess } from '../../cluster-state/startable-units.ts'
import { pinnableImageIn } from '../../cluster-state/unit-files.ts'
import { keyPartSchema } from '../../secrets/calls.ts'
import { defineCall, type RequestOf } from '../../wire/calls.ts'

const imageFields = { digest: registryDigest, id: Type.Optional(text) }

export const proposeImageCall = defineCall({
  name: 'image.propose',
  callers: 'all',
  request: Type.Object({ unit: keyPartSchema, revision: keyPartSchema, ...imageFields }),
  response: Type.Object({ name: text, ...imageFields }),
  timeoutMs: 2000,
  isPatient: true,
})

export type ImageProposal = RequestOf<typeof proposeImageCall>

/**
 * Only a machine on which the revision is placed has a say, and it chooses only the digest: the file names the repository.
 * Rejects with JGD_FORBIDDEN, and like `decideAndCommit`.
 */
export function recordFirstImage(
  store: RecordStore,
  machine: string,
  { unit, revision, digest, id }: ImageProposal,
): Promise<PinnedImage> {
  const service = serviceOf(unit)
  return decideAndCommit(store, async () => {
    const placement = (await readRecord(store, placements, machine, unit))?.value
    const record = (await readLocalRecord(store, units, unit))?.value
    const pointer = record && pointerOn(record, machine)
    const isPlaced =
      grantsAccess(placement) && pointer?.revision === revision && pointer.hash === placement?.hash
    const found = isPlaced ? await readLocalRecord(store, revisions, service, revision) : undefined
    if (found?.value.image) return { value: found.value.image, compare: [], then: [] }
    const name = found && pinnableImageIn(service, found.value.file)
    if (found === undefined || name === undefined)
      throw new JangadaError('JGD_FORBIDDEN', `this machine may not choose the image of ${unit}`)
    const image = { name, digest, ...(id !== undefined && { id }) }
    const then = [revisions.put({ ...found.value, image }, service, revision)]
    return { value: image, compare: [unchanged(found.key, found)], then }
  })
}
