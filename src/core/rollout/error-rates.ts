/**
 * Compares the shares of 5xx of a new and an old revision. Only requests of the same seconds are compared, so a fault that hits both,
 * such as an outage of the database, says nothing about the new one. Source: the Cochran-Mantel-Haenszel test.
 */

export interface Tally {
  readonly total: number
  /** The responses with a status of 500 or more. */
  readonly failed: number
}

/** The responses of a service in about a second, by revision. */
export type Interval = ReadonlyMap<string, Tally>

export type Comparison =
  /** `suspect`: the new revision fails more often, but that may be chance. More requests can still tell. */
  { readonly kind: 'no-worse' | 'suspect' } | { readonly kind: 'worse'; readonly reason: string }

/** A share is higher if it is at least twice the other, and one request in a hundred more. */
const ratioMin = 2
const differenceMin = 0.01
/** Chance gives so many standard deviations about once in a thousand tests. */
const deviationsMin = 3
const failuresMin = 5
/** A single burst of errors may come from a machine that has died, or from a cache that was cold. */
export const intervalsMin = 3
/** On a quiet site, so many intervals are joined, until both revisions have a request. */
const joinedMax = 8

interface Pair {
  readonly new: Tally
  readonly old: Tally
}

export const noResponses: Tally = { total: 0, failed: 0 }

export const addTallies = (a: Tally, b = noResponses): Tally => ({
  total: a.total + b.total,
  failed: a.failed + b.failed,
})

const shareOf = ({ total, failed }: Tally): number => failed / total

/** The newest interval comes last. */
export function compareErrorRates(
  intervals: readonly Interval[],
  revisions: Record<keyof Pair, string>,
): Comparison {
  const pairs = [...pairsOf(intervals, revisions)]
  const ofNew = pairs.reduce((sum, pair) => addTallies(sum, pair.new), noResponses)
  const ofOld = pairs.reduce((sum, pair) => addTallies(sum, pair.old), noResponses)
  if (pairs.length === 0 || !isHigher({ new: ofNew, old: ofOld })) return { kind: 'no-worse' }
  const isLasting = pairs.filter(isHigher).length >= intervalsMin
  if (isLasting && ofNew.failed >= failuresMin && deviationsOf(pairs) >= deviationsMin) {
    const reason = `its new version has answered ${tallyText(ofNew)} with 5xx, and the old one ${tallyText(ofOld)}`
    return { kind: 'worse', reason }
  }
  return { kind: hasRecentRequests(intervals, revisions.old) ? 'suspect' : 'no-worse' }
}

export const hasRecentRequests = (intervals: readonly Interval[], revision: string): boolean =>
  intervals.slice(-joinedMax).some((each) => each.has(revision))

/** Both revisions have a request in each pair. */
function* pairsOf(
  intervals: readonly Interval[],
  revisions: Record<keyof Pair, string>,
): Generator<Pair> {
  let joined: readonly Interval[] = []
  const tallyOf = (revision: string): Tally =>
    joined.reduce((sum, each) => addTallies(sum, each.get(revision)), noResponses)
  for (const interval of intervals) {
    const hasBoth = interval.has(revisions.new) && interval.has(revisions.old)
    joined = hasBoth ? [interval] : [...joined, interval].slice(-joinedMax)
    const pair = { new: tallyOf(revisions.new), old: tallyOf(revisions.old) }
    if (pair.new.total < 1 || pair.old.total < 1) continue
    yield pair
    joined = []
  }
}

const isHigher = (pair: Pair): boolean =>
  shareOf(pair.new) >= Math.max(ratioMin * shareOf(pair.old), shareOf(pair.old) + differenceMin)

/** By how many standard deviations the new revision has more failures than if they were dealt out by chance. */
function deviationsOf(pairs: readonly Pair[]): number {
  let excess = 0
  let variance = 0
  for (const pair of pairs) {
    const both = addTallies(pair.new, pair.old)
    const share = shareOf(both)
    excess += pair.new.failed - share * pair.new.total
    variance += (share * (1 - share) * pair.new.total * pair.old.total) / (both.total - 1)
  }
  return (excess - 0.5) / Math.sqrt(variance)
}

const tallyText = (tally: Tally): string =>
  `${Math.round(tally.failed)} of ${Math.round(tally.total)} requests (${Math.round(100 * shareOf(tally))} %)`
