/** The leader's answer to `jangada why`, in its wire format. */
import * as Type from 'typebox'
import { checker } from '../../replica/wire-schemas.ts'

/** See `MachineReason`. */
const reasonSchema = Type.Object({
  machine: Type.String(),
  verdict: Type.Enum(['placed', 'possible', 'refused']),
  obstacle: Type.Optional(Type.Union([Type.Object({ kind: Type.String() }), Type.Undefined()])),
  text: Type.String(),
  remedy: Type.Optional(Type.String()),
  isTemporary: Type.Optional(Type.Literal(true)),
  units: Type.Integer(),
})
export type Explanation = readonly Type.Static<typeof reasonSchema>[]

export const checkExplanation = checker(Type.Union([Type.Array(reasonSchema), Type.Null()]))
export const checkExplainedUnit = checker(Type.String({ maxLength: 256 }))
