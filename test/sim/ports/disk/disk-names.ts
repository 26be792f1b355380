/**
 * Simulated directories: the entries that processes see, the entries that are durable on disk, and the journal of
 * changes that are not durable yet.
 */
import type { SeededRandom } from '../../../support/random.ts'
import { DiskError } from '../../../../src/ports/files/disk.ts'
import type { FileNode } from './disk-file-node.ts'
import type { DiskFaultCounts } from './disk.ts'

export type Node = FileNode | DirectoryNode

export class DirectoryNode {
  /** The directory entries that processes see. */
  entries = new Map<string, Node>()
  /** The directory entries that survive a power loss. */
  readonly durable = new Map<string, Node>()

  find(path: string): Node | undefined {
    return path
      .split('/')
      .filter((part) => part !== '')
      .reduce<Node | undefined>(
        (node, part) => (node instanceof DirectoryNode ? node.entries.get(part) : undefined),
        this,
      )
  }

  parentOf(path: string): { directory: DirectoryNode; name: string } {
    const parts = path.split('/').filter((part) => part !== '')
    const name = parts.pop()
    const directory = this.find(parts.join('/'))
    if (name === undefined) throw new DiskError('EINVAL', 'the root has no name')
    if (directory === undefined) throw new DiskError('ENOENT', `${path}: no such directory`)
    if (directory instanceof DirectoryNode) return { directory, name }
    throw new DiskError('ENOTDIR', `${path}: a file is in the way`)
  }

  /** Copies the directory as processes see it. The whole copy is durable. */
  copy(): DirectoryNode {
    const copy = new DirectoryNode()
    for (const [name, node] of this.entries) {
      const child = node.copy()
      copy.entries.set(name, child)
      copy.durable.set(name, child)
    }
    return copy
  }

  /** Every file below this directory, as processes see it. */
  *files(): Iterable<FileNode> {
    for (const node of this.entries.values()) {
      if (node instanceof DirectoryNode) yield* node.files()
      else yield node
    }
  }

  /** The number of files and directories below this one, as processes see them. */
  get inodes(): number {
    let count = this.entries.size
    for (const node of this.entries.values())
      if (node instanceof DirectoryNode) count += node.inodes
    return count
  }

  /** Restores the state that a machine finds after a power loss. */
  revertToDurable(): void {
    this.entries = new Map(this.durable)
    for (const node of this.entries.values()) {
      if (node instanceof DirectoryNode) node.revertToDurable()
    }
  }
}

/** The entry `name` of `directory` now refers to `node`. `node` is undefined if the entry was removed. */
export interface NameChange {
  readonly directory: DirectoryNode
  readonly name: string
  readonly node: Node | undefined
}

/**
 * Changes of directory entries that are not durable yet. Each operation, such as a rename, is one journal record,
 * and becomes durable atomically. Records that change the same name become durable in order. Nothing else is guaranteed.
 */
export class NameJournal {
  #records: (readonly NameChange[])[] = []

  record(changes: readonly NameChange[]): void {
    for (const change of changes) set(change.directory.entries, change)
    this.#records.push(changes)
  }

  /** Persists the records that change `directory`, and the earlier records on which they depend. */
  sync(directory: DirectoryNode): void {
    const chosen = new Set<readonly NameChange[]>()
    const needed = new Names()
    for (const changes of this.#records.toReversed()) {
      const touches = changes.some((change) => change.directory === directory)
      if (!touches && !needed.hasAny(changes)) continue
      chosen.add(changes)
      needed.add(changes)
    }
    for (const changes of this.#records) if (chosen.has(changes)) makeDurable(changes)
    this.#records = this.#records.filter((changes) => !chosen.has(changes))
  }

  /**
   * Simulates a power loss: each record is kept or lost, and every record that depends on a lost record is
   * lost too.
   */
  resolveUnsynced(random: SeededRandom, counts: DiskFaultCounts): void {
    const lost = new Names()
    for (const changes of this.#records) {
      if (lost.hasAny(changes) || random.chance(0.5)) {
        lost.add(changes)
        counts.lostNames += 1
      } else {
        makeDurable(changes)
        counts.keptNames += 1
      }
    }
    this.#records = []
  }
}

class Names {
  readonly #names = new Map<DirectoryNode, Set<string>>()

  add(changes: readonly NameChange[]): void {
    for (const { directory, name } of changes) {
      const names = this.#names.get(directory) ?? new Set()
      this.#names.set(directory, names.add(name))
    }
  }

  hasAny(changes: readonly NameChange[]): boolean {
    return changes.some(({ directory, name }) => this.#names.get(directory)?.has(name) === true)
  }
}

function makeDurable(changes: readonly NameChange[]): void {
  for (const change of changes) set(change.directory.durable, change)
}

function set(entries: Map<string, Node>, { name, node }: NameChange): void {
  if (node === undefined) entries.delete(name)
  else entries.set(name, node)
}
