/**
 * Measures the memory of nodes in a heap snapshot, which also shows private fields, closures and pending promises. Each
 * object counts for the nearest field of a class, or variable of a closure, through which the node reaches it. The walk
 * ends at the simulated ports. The contents of buffers do not count, because a small buffer keeps a shared pool alive.
 */
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { getHeapSnapshot, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

interface SnapshotJson {
  readonly snapshot: {
    readonly meta: {
      readonly node_fields: readonly string[]
      readonly node_types: readonly [readonly string[]]
      readonly edge_types: readonly [readonly string[]]
    }
  }
  readonly nodes: readonly number[]
  readonly edges: readonly number[]
  readonly strings: readonly string[]
}

interface Edge {
  readonly type: string
  /** Empty for the element of an array. */
  readonly name: string
  readonly to: number
}

/** An edge has a type, a name and a target. */
const edgeFields = 3
/** These edges lead to code and to V8's own data. */
const ignoredEdges = new Set([
  '__proto__',
  'backing_store',
  'code',
  'extension',
  'feedback_cell',
  'initial_map',
  'map',
  'prototype',
  'scope_info',
  'shared',
])
const testFolder = new URL('../../', import.meta.url).href
const sourceFolder = new URL('../../../src/', import.meta.url).href

/** An object is identified by its offset in `nodes`. */
class Heap {
  readonly #json: SnapshotJson
  readonly #fields: readonly string[]
  readonly #firstEdges: Uint32Array
  readonly #classFiles = new Map<number, string>()

  constructor(json: SnapshotJson) {
    this.#json = json
    this.#fields = json.snapshot.meta.node_fields
    const count = json.nodes.length / this.#fields.length
    const edgeCount = this.#fields.indexOf('edge_count')
    this.#firstEdges = new Uint32Array(count + 1)
    for (let at = 0; at < count; at += 1) {
      const edges = json.nodes[at * this.#fields.length + edgeCount]!
      this.#firstEdges[at + 1] = this.#firstEdges[at]! + edges * edgeFields
    }
  }

  typeOf(object: number): string {
    return this.#json.snapshot.meta.node_types[0][this.#json.nodes[object]!]!
  }

  nameOf(object: number): string {
    return this.#json.strings[this.#json.nodes[object + 1]!]!
  }

  bytesOf(object: number): number {
    return this.#json.nodes[object + this.#fields.indexOf('self_size')]!
  }

  allOfType(type: string): number[] {
    const found: number[] = []
    for (let object = 0; object < this.#json.nodes.length; object += this.#fields.length) {
      if (this.typeOf(object) === type) found.push(object)
    }
    return found
  }

  edgesOf(object: number): Edge[] {
    const { edges, strings, snapshot } = this.#json
    const index = object / this.#fields.length
    const found: Edge[] = []
    for (let at = this.#firstEdges[index]!; at < this.#firstEdges[index + 1]!; at += edgeFields) {
      const type = snapshot.meta.edge_types[0][edges[at]!]!
      const name = type === 'element' || type === 'hidden' ? '' : strings[edges[at + 1]!]!
      found.push({ type, name, to: edges[at + 2]! })
    }
    return found
  }

  follow(object: number | undefined, name: string): number | undefined {
    if (object === undefined) return undefined
    return this.edgesOf(object).find((edge) => edge.name === name)?.to
  }

  /** The URL of the file that defines a function, or the class of an object. Empty for those of the language. */
  fileOf(object: number): string {
    if (this.typeOf(object) === 'closure') {
      const script = this.follow(this.follow(object, 'shared'), 'script')
      const name = this.follow(script, 'name')
      return name === undefined ? '' : this.nameOf(name)
    }
    const prototype = this.typeOf(object) === 'object' && this.follow(object, '__proto__')
    if (typeof prototype !== 'number') return ''
    if (!this.#classFiles.has(prototype)) {
      const ofClass = this.follow(prototype, 'constructor')
      const isFunction = ofClass !== undefined && this.typeOf(ofClass) === 'closure'
      this.#classFiles.set(prototype, isFunction ? this.fileOf(ofClass) : '')
    }
    return this.#classFiles.get(prototype)!
  }
}

/** Marks an object, so that it can be found in the snapshot. */
class MeasuredObject {
  readonly name: string
  readonly target: object

  constructor(name: string, target: object) {
    this.name = name
    this.target = target
  }
}

const marks = new Set<MeasuredObject>()

setFlagsFromString('--expose_gc')
const collectGarbage = runInNewContext('gc') as () => void
const probes = new FinalizationRegistry<{ hasRun: boolean }>((probe) => {
  probe.hasRun = true
})

/**
 * A signal has an entry for each result of `AbortSignal.any`, until a finalizer removes it. The collection of a snapshot
 * runs no finalizers, so the size of a signal would depend on when V8 has last collected.
 */
async function runFinalizers(): Promise<void> {
  // V8 runs the finalizers of one collection before those of the next.
  for (let round = 0; round < 2; round += 1) {
    const finalized = { hasRun: false }
    probes.register({}, finalized)
    // The target of a new `WeakRef` lives until the end of its task.
    await setImmediate()
    collectGarbage()
    while (!finalized.hasRun) await setImmediate()
  }
}

/**
 * For each of `targets`, the bytes of each holder, such as `Housekeeping.#tokensSeen`. All nodes share the variables of the
 * modules, so these are measured once, as `modules`.
 */
export async function measureMemory(
  targets: ReadonlyMap<string, object>,
): Promise<Map<string, Map<string, number>>> {
  await runFinalizers()
  for (const [name, target] of targets) marks.add(new MeasuredObject(name, target))
  const text = (await buffer(getHeapSnapshot())).toString()
  marks.clear()
  const heap = new Heap(JSON.parse(text) as SnapshotJson)
  const modules = findModules(heap)
  const measured = new Map([['modules', bytesByHolder(heap, modules, new Map())]])
  for (const mark of heap.allOfType('object')) {
    if (heap.nameOf(mark) !== MeasuredObject.name) continue
    const name = heap.follow(mark, 'name')
    const target = heap.follow(mark, 'target')
    if (name !== undefined && target !== undefined)
      measured.set(heap.nameOf(name), bytesByHolder(heap, new Map([[target, '']]), modules))
  }
  return measured
}

/** The scopes of the modules of `src`, with their files. */
function findModules(heap: Heap): Map<number, string> {
  const modules = new Map<number, string>()
  const seen = new Set<number>()
  for (const closure of heap.allOfType('closure')) {
    const scope = heap.follow(closure, 'context')
    if (scope === undefined || seen.has(scope)) continue
    seen.add(scope)
    if (heap.follow(scope, 'extension') === undefined) continue
    const file = heap.fileOf(closure)
    if (file.startsWith(sourceFolder)) modules.set(scope, file)
  }
  // What several modules reach counts for the first, so their order must not vary.
  return new Map([...modules].toSorted(([, a], [, b]) => a.localeCompare(b)))
}

function bytesByHolder(
  heap: Heap,
  roots: ReadonlyMap<number, string>,
  excluded: ReadonlyMap<number, string>,
): Map<string, number> {
  const bytes = new Map<string, number>()
  // A Map also visits the entries that are added during the loop, so this search is breadth-first.
  const reached = new Map(
    [...roots].map(([root, file]) => [root, { holder: 'root', file: path.basename(file) }]),
  )
  for (const [object, from] of reached) {
    const ownFile = heap.fileOf(object)
    if (excluded.has(object) || isOutside(heap, object, ownFile)) continue
    bytes.set(from.holder, (bytes.get(from.holder) ?? 0) + heap.bytesOf(object))
    const isInstance = heap.typeOf(object) === 'object' && ownFile.startsWith(sourceFolder)
    const file = ownFile.startsWith(sourceFolder) ? path.basename(ownFile) : from.file
    for (const { type, name, to } of heap.edgesOf(object)) {
      if (reached.has(to) || type === 'weak' || ignoredEdges.has(name)) continue
      if (name.includes('pair in WeakMap')) continue
      // This resolves the promise of a waiting watcher. The size of that wait varies by half, with the same watchers.
      if (name === 'wake') continue
      let { holder } = from
      if (type === 'context') holder = `${file}:${name}`
      else if (isInstance && type === 'property') holder = `${heap.nameOf(object)}.${name}`
      reached.set(to, { holder, file })
    }
  }
  return bytes
}

function isOutside(heap: Heap, object: number, file: string): boolean {
  const type = heap.typeOf(object)
  if (type === 'code' || type === 'object shape' || file.startsWith(testFolder)) return true
  if (file.startsWith('node:internal/modules/')) return true
  // The table of a WeakMap keeps the size that it had before a collection. Its keys count for whatever holds them.
  if (type === 'object' && heap.nameOf(object) === 'WeakMap') return true
  if (type === 'closure') return file !== '' && !file.startsWith(sourceFolder)
  return heap.nameOf(object).startsWith('system / NativeContext')
}
