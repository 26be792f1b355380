/**
 * Compares the shares of 5xx of a new revision and of all others, which count as the old one.
 * Only requests of the same seconds are compared, so a fault that hits both, such as an outage of the database,
 * says nothing about the new one. Source: the Cochran-Mantel-Haenszel test.
 */

export interface Tally {
  readonly total: number
  /** The responses with a status of 500 or more. */
  readonly failed: number
}

/** The responses of a service in about a second, by revision. */
export type Interval = ReadonlyMap<string, Tally>

export interface Responses {
  /** The newest comes last. */
  readonly intervals: readonly Interval[]
  /**
   * The new revision has been worse while all its engines answered. A container resolves no names while its engine
   * hangs, so other errors say nothing about the version.
   */
  readonly areErrorsConfirmed: boolean
}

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
export function compareErrorRates(intervals: readonly Interval[], revision: string): Comparison {
  const pairs = [...pairsOf(intervals, revision)]
  const sum = sumOfPairs(pairs)
  if (pairs.length === 0 || !isHigher(sum)) return { kind: 'no-worse' }
  const isLasting = pairs.filter(isHigher).length >= intervalsMin
  if (isLasting && sum.new.failed >= failuresMin && deviationsOf(pairs) >= deviationsMin) {
    const reason = `its new version has answered ${tallyText(sum.new)} with 5xx, and the old one ${tallyText(sum.old)}`
    return { kind: 'worse', reason }
  }
  return { kind: hasOldRequests(intervals, revision) ? 'suspect' : 'no-worse' }
}

/** Whether another revision than the new one has answered lately. */
export const hasOldRequests = (intervals: readonly Interval[], revision: string): boolean =>
  intervals.slice(-joinedMax).some((each) => pairOf(each, revision).old.total > 0)

function pairOf(interval: Interval, revision: string): Pair {
  let old = noResponses
  for (const [other, tally] of interval) if (other !== revision) old = addTallies(old, tally)
  return { new: interval.get(revision) ?? noResponses, old }
}

const sumOfPairs = (pairs: readonly Pair[]): Pair => ({
  new: pairs.reduce((sum, pair) => addTallies(sum, pair.new), noResponses),
  old: pairs.reduce((sum, pair) => addTallies(sum, pair.old), noResponses),
})

const hasBoth = (pair: Pair): boolean => pair.new.total >= 1 && pair.old.total >= 1

/** Both revisions have a request in each pair. */
function* pairsOf(intervals: readonly Interval[], revision: string): Generator<Pair> {
  let joined: readonly Pair[] = []
  for (const interval of intervals) {
    const own = pairOf(interval, revision)
    joined = [...joined, own].slice(-joinedMax)
    const pair = hasBoth(own) ? own : sumOfPairs(joined)
    if (!hasBoth(pair)) continue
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
