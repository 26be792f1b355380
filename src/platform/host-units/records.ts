/**
 * The agent's records of the installed host units: a JSON file for each unit, in a directory below `/run`. The Docker
 * proxy reads them too. A unit with fencing also has a permit file, without which systemd does not start it. When the
 * machine is partitioned, the fencer process deletes that file and stops the unit.
 */
import { readFileSync, rmSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import type { HostUnitOwner } from '../../base/units/host-units.ts'

const isMissing = (error: unknown): boolean =>
  ['ENOENT', 'ENOTDIR'].includes((error as NodeJS.ErrnoException).code ?? '')

export class HostUnitRecords {
  /** The node's runtime directory, which also has the sockets of the API and of the fencer. */
  readonly runDirectory: string
  readonly #directory: string

  constructor(runDirectory: string) {
    this.runDirectory = runDirectory
    this.#directory = path.join(runDirectory, 'host-units')
  }

  /** Keyed by unit name. */
  async readAll(): Promise<Map<string, HostUnitOwner>> {
    const names = await readdir(this.#directory).catch((error: unknown) => {
      if (isMissing(error)) return []
      throw error
    })
    const owners = new Map<string, HostUnitOwner>()
    for (const name of names) {
      owners.set(name, JSON.parse(await readFile(this.#fileOf(name), 'utf8')) as HostUnitOwner)
    }
    return owners
  }

  /** Undefined for a name without a record. Throws if the record cannot be read. */
  read(name: string): HostUnitOwner | undefined {
    try {
      return JSON.parse(readFileSync(this.#fileOf(name), 'utf8')) as HostUnitOwner
    } catch (error) {
      if (isMissing(error)) return undefined
      throw error
    }
  }

  async write(name: string, owner: HostUnitOwner): Promise<void> {
    await mkdir(this.#directory, { recursive: true })
    await mkdir(`${this.#directory}.new`, { recursive: true })
    const temporary = path.join(`${this.#directory}.new`, name)
    await writeFile(temporary, JSON.stringify(owner))
    await rename(temporary, this.#fileOf(name))
  }

  async delete(name: string): Promise<void> {
    await rm(this.#fileOf(name), { force: true })
  }

  permitFileOf(fenceId: string): string {
    return path.join(this.runDirectory, `permit-${fenceId}`)
  }

  /**
   * Deletes the permit file, without which systemd does not start the unit with this fence id. Does nothing for the id
   * of a container. Never throws.
   */
  revokePermit(fenceId: string): void {
    try {
      rmSync(this.permitFileOf(fenceId), { force: true })
    } catch {
      // The fencer must go on to kill the processes.
    }
  }

  #fileOf(name: string): string {
    return path.join(this.#directory, name)
  }
}
