/**
 * Reads a range in parts, so that the event loop can do other work in between: a read may scan many keys and
 * return only a few. Callers split a long list into many short ranges, so this function also yields to the event loop
 * between calls.
 */
import { RangeReader } from '../../../core/store/evaluate.ts'
import type { Store } from '../../../core/store/store.ts'
import { maxRangeBytes, type RangeRequest, type RangeResult } from '../../../core/store/types.ts'
import type { TimeSlices } from '../../../ports/time-slices.ts'
import { refusedCommandError } from '../errors.ts'

/**
 * All parts are read at one revision. `store` is called for each part, because a snapshot from the
 * leader replaces the store. Rejects with JGD_COMPACTED or JGD_FUTURE_REVISION.
 */
export async function rangeYielding(
  store: () => Store,
  request: RangeRequest,
  slices: TimeSlices,
): Promise<RangeResult> {
  for (;;) {
    const reading = new RangeReader(request, maxRangeBytes)
    let fault = await slices.runPiece(() => store().readMore(reading))
    while (fault === undefined && !reading.isDone) {
      await slices.yieldToEventLoop()
      fault = store().readMore(reading)
    }
    if (fault === undefined) return reading.result
    // If the caller asked for no particular revision, start over at a newer revision.
    if (fault !== 'compacted' || request.revision !== undefined) throw refusedCommandError(fault)
  }
}
