/** `overlay-addresses.json` in the state directory says which unit had each address last. It outlasts the containers. */
import * as Type from 'typebox'
import type { AddressRequest } from '../../../core/network/bridges.ts'
import type { Disk } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'
import { checker } from '../../wire/calls.ts'
import { StateFile } from '../state-file.ts'

const path = 'overlay-addresses.json'

const ownerSchema = Type.Object({
  address: Type.String(),
  unit: Type.String(),
  networks: Type.Array(Type.String()),
  isInternal: Type.Boolean(),
  setsHostname: Type.Boolean(),
})
const check = checker(Type.Object({ v: Type.Literal(1), owners: Type.Array(ownerSchema) }))

type Owner = AddressRequest & { readonly address: string }

interface Content {
  readonly v: 1
  readonly owners: readonly Owner[]
}

export type AddressFile = StateFile<Content>

export const addressFile = (disk: Disk, log: Log): AddressFile =>
  new StateFile<Content>({ disk, log, path, check })

export const addressFileContent = (uses: readonly Owner[]): Content => ({
  v: 1,
  owners: uses
    .filter(({ unit }) => unit !== '')
    .map(({ address, unit, networks, isInternal, setsHostname }) => ({
      address,
      unit,
      networks,
      isInternal,
      setsHostname,
    })),
})
