/** The response of the call `boot.boots`: the network boots that a node has seen. */
import * as Type from 'typebox'
import { bootSchema } from '../../core/netboot/boots/boot.ts'
import { checker } from '../replica/wire-schemas.ts'
import { machinesMax } from './boot-timeline.ts'

const bootsOfNodeSchema = Type.Object({
  /** The clock of the node, to compare its times with those of other nodes. */
  wallMs: Type.Number({ minimum: 0 }),
  boots: Type.Array(bootSchema, { maxItems: machinesMax }),
})
export type BootsOfNode = Type.Static<typeof bootsOfNodeSchema>
export const checkBootsOfNode = checker(bootsOfNodeSchema)
