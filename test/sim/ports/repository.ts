/** restic repositories in memory. As in restic, a stream that was cut is stored as a good snapshot. */
import { concat } from '../../../src/base/encoding/bytes.ts'
import { type ErrorCode, JangadaError } from '../../../src/base/errors.ts'
import { type Clock, sleep } from '../../../src/ports/clock.ts'
import type { OpenRepository, RepositorySnapshot } from '../../../src/ports/files/repository.ts'

export interface StoredRepository {
  readonly passphrase: string
  lastId: number
  snapshots: (RepositorySnapshot & { readonly file: string; readonly chunks: Uint8Array[] })[]
}

export class SimulatedRepositories {
  /** By URL. Two clusters can share a repository. */
  readonly all = new Map<string, StoredRepository>()
  /** The time that each call takes. */
  callMs = 20
  /** The ids of the snapshots that a list cannot load. */
  readonly unreadable = new Set<string>()
  /** The machines whose dead processes have left a lock. Nothing can be deleted meanwhile. */
  readonly locks = new Set<string>()
  /** The error of a call, if it fails. `file` is empty except for `write` and `read`. */
  failure: (call: string, machine: string, file: string) => ErrorCode | undefined = () => undefined

  #readableOf(all: RepositorySnapshot[], onUnreadable: ((ids: string[]) => unknown) | undefined) {
    const ids = all.map(({ id }) => id).filter((id) => this.unreadable.has(id))
    if (ids.length === 0) return all
    if (onUnreadable === undefined)
      throw new JangadaError('JGD_BACKUP_TARGET', `${ids.join()} cannot be read`)
    onUnreadable(ids)
    return all.filter(({ id }) => !ids.includes(id))
  }

  connect(machine: string, clock: Clock): OpenRepository {
    return ({ url, passphrase }, signal) => {
      const begin = async (call: string, file = ''): Promise<void> => {
        await sleep(clock, this.callMs, signal)
        const code = signal.aborted ? 'JGD_BACKUP_TARGET' : this.failure(call, machine, file)
        if (code !== undefined) throw new JangadaError(code, `${call} has failed`)
      }
      const open = async (call: string, file = ''): Promise<StoredRepository> => {
        await begin(call, file)
        const found = this.all.get(url)
        if (found?.passphrase === passphrase) return found
        const code = found ? 'JGD_BACKUP_PASSPHRASE' : 'JGD_BACKUP_NO_REPOSITORY'
        throw new JangadaError(code, `cannot open ${url}`)
      }
      return {
        create: async () => {
          await begin('create')
          if (this.all.has(url)) throw new JangadaError('JGD_BACKUP_TARGET', `${url} exists`)
          this.all.set(url, { passphrase, lastId: 0, snapshots: [] })
        },
        list: async (onUnreadable) => {
          const { snapshots } = await open('list')
          const all = snapshots.map(({ id, host, tags }) => ({ id, host, tags }))
          return this.#readableOf(all, onUnreadable)
        },
        write: async (file, about, content) => {
          const repository = await open('write', file)
          const chunks: Uint8Array[] = []
          repository.lastId += 1
          const id = repository.lastId.toString(16).padStart(8, '0')
          repository.snapshots.push({ ...about, id, file, chunks })
          if (content instanceof Uint8Array) chunks.push(content)
          else for await (const chunk of content) chunks.push(chunk)
          return id
        },
        async *read(file, id) {
          const found = (await open('read', file)).snapshots.find((each) => each.id === id)
          if (found?.file !== file) throw new JangadaError('JGD_BACKUP_DAMAGED', `no ${file}`)
          yield concat(found.chunks)
        },
        unlock: async () => {
          await open('unlock')
          this.locks.delete(machine)
          return { isStillLocked: this.locks.size > 0 }
        },
        forget: async (ids) => {
          const repository = await open('forget')
          if (this.locks.size > 0) throw new JangadaError('JGD_BACKUP_TARGET', `${url} is locked`)
          repository.snapshots = repository.snapshots.filter(({ id }) => !ids.includes(id))
        },
        prune: async () => {
          await open('prune')
        },
        check: async () => {
          await open('check')
        },
      }
    }
  }
}
