/** The secret files of a simulated machine. They are kept in memory, so a reboot erases them. */
import type { SecretFile, SecretFiles } from '../../../src/ports/files/secret-files.ts'

export class SimulatedSecretFiles implements SecretFiles {
  #files = new Map<string, ReadonlyMap<string, SecretFile>>()

  async units(): Promise<readonly string[]> {
    return [...this.#files.keys()]
  }

  async read(unit: string): Promise<ReadonlyMap<string, Uint8Array>> {
    const files = this.#files.get(unit) ?? new Map<string, SecretFile>()
    return new Map([...files].map(([name, { bytes }]) => [name, bytes]))
  }

  async write(unit: string, files: readonly SecretFile[]): Promise<string> {
    this.#files.set(unit, new Map(files.map((file) => [file.name, file])))
    return `/run/secrets-of/${unit}`
  }

  async remove(unit: string): Promise<void> {
    this.#files.delete(unit)
  }

  /** Called when the machine loses power. */
  clear(): void {
    this.#files = new Map()
  }

  /** The content of a file that a container mounts, by its path on the machine. */
  contentAt(path: string): string | undefined {
    const [, unit = '', name = ''] = /^\/run\/secrets-of\/([^/]+)\/([^/]+)$/.exec(path) ?? []
    const file = this.#files.get(unit)?.get(name)
    return file && new TextDecoder().decode(file.bytes)
  }
}
