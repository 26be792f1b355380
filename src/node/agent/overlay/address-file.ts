/** `overlay-addresses.json` in the state directory says which unit had each address last. It outlasts the containers. */
import * as Type from 'typebox'
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { fromUtf8, utf8 } from '../../../base/encoding/bytes.ts'
import { describeError } from '../../../base/errors.ts'
import type { AddressRequest } from '../../../core/network/bridges.ts'
import { type Disk, replaceFile } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'
import { checker } from '../../wire/calls.ts'

const path = 'overlay-addresses.json'

const ownerSchema = Type.Object({
  address: Type.String(),
  unit: Type.String(),
  networks: Type.Array(Type.String()),
  isInternal: Type.Boolean(),
  setsHostname: Type.Boolean(),
})
const checkFile = checker(Type.Object({ v: Type.Literal(1), owners: Type.Array(ownerSchema) }))

type Owner = AddressRequest & { readonly address: string }

export class AddressFile {
  readonly #disk: Disk
  readonly #log: Log
  readonly #writes = new ConcurrencyLimit(1)
  #writtenText: string | undefined

  constructor(disk: Disk, log: Log) {
    this.#disk = disk
    this.#log = log
  }

  /** Never rejects. */
  async read(): Promise<readonly Owner[]> {
    try {
      if (!(await this.#disk.exists(path))) return []
      return checkFile(JSON.parse(fromUtf8(await this.#disk.readFile(path)))).owners
    } catch (error) {
      this.#log.warn('cannot read the addresses of the units', { cause: describeError(error) })
      return []
    }
  }

  /** Calls `current` when its turn has come, so that many starts share one write. Never rejects. */
  write(current: () => readonly Owner[]): Promise<void> {
    return this.#writes.run(async () => {
      const owners = current().map(({ address, unit, networks, isInternal, setsHostname }) => ({
        address,
        unit,
        networks,
        isInternal,
        setsHostname,
      }))
      const text = JSON.stringify({ v: 1, owners })
      if (text === this.#writtenText) return
      try {
        await replaceFile(this.#disk, path, utf8(text))
        this.#writtenText = text
      } catch (error) {
        this.#log.warn('cannot store the addresses of the units', { cause: describeError(error) })
        this.#writtenText = undefined
        // The old file may give a unit an address that another service has had since.
        await this.#disk.remove(path).catch(() => undefined)
      }
    })
  }
}
