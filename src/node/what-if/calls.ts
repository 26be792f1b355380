/** The question that a prediction puts to each machine. */
import * as Type from 'typebox'
import { defineCall } from '../wire/calls.ts'

export const askedImagesMax = 256
const imageNames = Type.Array(Type.String(), { maxItems: askedImagesMax })

/** Asks a machine which of these images it has. */
export const findImagesCall = defineCall({
  name: 'image.find',
  callers: 'trusted',
  request: Type.Object({ names: imageNames }),
  response: imageNames,
  timeoutMs: 5000,
})
