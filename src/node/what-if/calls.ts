/** The question that a prediction puts to a machine that would get a unit. */
import * as Type from 'typebox'
import { environmentFileBytesMax } from '../../core/units/syntax/environment.ts'
import type { Images } from '../../ports/engine/images.ts'
import type { Host } from '../../ports/host/host.ts'
import { defineCall } from '../wire/calls.ts'
import { handle, type Handler } from '../wire/handlers.ts'

export const askedNeedsMax = 256
const need = Type.Object({ kind: Type.Enum(['image', 'file']), name: Type.String() })

/** Answers for each image or file whether the machine has it. */
export const findNeedsCall = defineCall({
  name: 'what-if.find',
  callers: 'trusted',
  request: Type.Object({ needs: Type.Array(need, { maxItems: askedNeedsMax }) }),
  response: Type.Array(Type.Boolean(), { maxItems: askedNeedsMax }),
  timeoutMs: 5000,
})

export function findNeedsHandler(
  images: Pick<Images, 'imageId'>,
  host: Pick<Host, 'readTextFile'>,
): Handler {
  const has = async ({ kind, name }: Type.Static<typeof need>): Promise<boolean> => {
    if (kind === 'image') return (await images.imageId(name)) !== undefined
    // The agent can use an unreadable file no more than a missing one.
    return (await host.readTextFile(name, environmentFileBytesMax).catch(() => null)) !== null
  }
  return handle(findNeedsCall, async ({ needs }) => {
    const found: boolean[] = []
    for (const each of needs) found.push(await has(each))
    return found
  })
}
