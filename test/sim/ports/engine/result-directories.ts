/** A simulated machine's directories for the result files that job containers write. */
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import type { ContainerSpec } from '../../../../src/base/units/container-spec.ts'
import { jobLimits, type ResultFile } from '../../../../src/base/units/jobs.ts'
import type { ResultDirectories } from '../../../../src/ports/files/result-directories.ts'

const rootPath = '/results-of/'

export class SimulatedResultDirectories implements ResultDirectories {
  readonly #directories = new Map<string, Map<string, Uint8Array>>()

  async list(): Promise<readonly string[]> {
    return [...this.#directories.keys()]
  }

  async create(name: string): Promise<string> {
    this.#directories.set(name, new Map())
    return rootPath + name
  }

  async isTooLarge(name: string): Promise<boolean> {
    return (await this.read(name)) === undefined
  }

  async read(name: string): Promise<readonly ResultFile[] | undefined> {
    const directory = this.#directories.get(name)
    if (directory === undefined) throw new Error(`ENOENT: ${rootPath}${name}`)
    const files = [...directory].map(([file, bytes]) => ({ name: file, bytes }))
    const size = files.reduce((sum, { bytes }) => sum + bytes.length, 0)
    if (size > jobLimits.resultBytes || files.length > jobLimits.resultEntries) return undefined
    return files.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  }

  async remove(name: string): Promise<void> {
    this.#directories.delete(name)
  }

  /** Writes a file as a container with these mounts would. A path outside a results directory has no effect. */
  write({ HostConfig }: Pick<ContainerSpec, 'HostConfig'>, path: string, text: string): void {
    for (const { Source = '', Target } of HostConfig?.Mounts ?? []) {
      if (!path.startsWith(`${Target}/`)) continue
      const directory = this.#directories.get(Source.slice(rootPath.length))
      directory?.set(path.slice(Target.length + 1), utf8(text))
    }
  }
}
