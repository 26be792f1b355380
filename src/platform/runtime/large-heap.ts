/** Tunes the garbage collector for a large heap, as on voters with 100,000 units, and for streams of bulk data. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'

const largeHeapBytes = 128 * 2 ** 20
const checkMs = 5000
const bulkEndsAfterMs = 2000

let isLarge = false
let bulkTimer: NodeJS.Timeout | undefined

/**
 * V8 rereads this flag on each use, and makes it the default in 14.8. Without it, each new array buffer may have to
 * wait for a step of marking, and a transaction creates hundreds of them.
 */
export const daemonV8Flags = ['--external-memory-accounted-in-global-limit']

/**
 * Call this when the daemon starts, before V8 begins its first marking. The flags are set at run time, because
 * passing them at launch makes V8 reject the code cache for Node's built-in modules.
 */
export function setDaemonV8Flags(): void {
  for (const flag of daemonV8Flags) setFlagsFromString(flag)
}

/**
 * V8 collects garbage when the heap has doubled. Without this flag, V8 lowers the GC threshold while the process is
 * mostly idle. If a large heap is then far above the threshold, V8 marks it in one pause. V8 rereads the flag on each
 * use, so it can be set at run time. A small heap keeps V8's defaults, which use less memory.
 */
export const largeHeapV8Flags = ['--heap-growing-percent=100']

/** Changes V8's settings as soon as the heap of this process is large. */
export function tuneGcWhenHeapIsLarge(): void {
  const timer = setInterval(() => {
    if (getHeapStatistics().total_heap_size < largeHeapBytes) return
    clearInterval(timer)
    isLarge = true
    for (const flag of largeHeapV8Flags) setFlagsFromString(flag)
  }, checkMs)
  timer.unref()
}

/**
 * Call this for each chunk of a long stream. Dead buffers count towards the heap's limit, so V8 would mark a small heap
 * after every 10 MB, which takes more time than the stream itself. Until the chunks end, such a heap may grow fivefold.
 */
export function tuneGcForBulkData(): void {
  if (isLarge || bulkTimer?.refresh()) return
  setFlagsFromString('--heap-growing-percent=400')
  bulkTimer = setTimeout(() => {
    bulkTimer = undefined
    if (!isLarge) setFlagsFromString('--heap-growing-percent=0')
  }, bulkEndsAfterMs).unref()
}
