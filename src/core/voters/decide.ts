/**
 * Decides which members vote. Returns the next single step from the current voters to the desired ones, or
 * none. Pure: the leader calls it again after each step, and whenever something changes.
 *
 * The order of the steps matters:
 * - delete records of members that no longer exist, and remove learners that cannot catch up
 * - replace voters that are gone or that an operator has demoted, and correct the number of voters
 * - replace voters that have been lost for ten minutes
 * - swap voters that may no longer vote, and others to prefer steady machines with a disk, and to spread over more failure domains
 * - maintain the number of standbys (learners that are ready to become voters)
 *
 * A new voter is always a learner that has caught up. Every step leaves a configuration with a live majority.
 */
import { assert } from '../../base/assert.ts'
import type { MemberId } from '../../base/ids.ts'
import { compareCosts, type Cost, costOf, MemberStates } from './member-states.ts'
import {
  largestOdd,
  majorityOf,
  standbysMax,
  type VoterMachine,
  type VotersStep,
  type VotersView,
} from './view.ts'

const none = (why = ''): VotersStep => ({ kind: 'none', why })

export function decideVoters(view: VotersView): VotersStep {
  assert(view.voters.length > 0, 'a leader has voters')
  if (view.outgoing.length > 0) return none('a change of the voters is in progress')
  const states = new MemberStates(view)
  return (
    deleteStrayRecord(view) ??
    removeLearner(states) ??
    adjustVoterCount(states) ??
    replaceLostVoter(states) ??
    improveVoters(states) ??
    adjustStandbyCount(states) ??
    none()
  )
}

function deleteStrayRecord({ members, voters, learners }: VotersView): VotersStep | undefined {
  const inConfig = new Set([...voters, ...learners])
  const unknownMember = members.find(({ id }) => !inConfig.has(id))
  return unknownMember === undefined
    ? undefined
    : { kind: 'deleteRecord', member: unknownMember.id }
}

function removeLearner(states: MemberStates): VotersStep | undefined {
  const learner = states.view.learners.find((id) => states.shouldDropLearner(id))
  if (learner === undefined) return undefined
  const why = `${states.nameOf(learner)} ${removalReason(states, learner)} and is no longer a standby`
  return { kind: 'change', add: [], demote: [], remove: [learner], why }
}

function removalReason(states: MemberStates, id: MemberId): string {
  if (states.isDemoted(id)) return 'was demoted by an operator'
  if (states.hasLostDisk(id)) return 'has lost its disk'
  if (states.isGone(id)) return 'has left'
  if (!states.mayVote(id)) return 'may not vote'
  return states.machineOf(id)?.status === 'lost' ? 'is lost' : 'cannot catch up'
}

/**
 * Replaces or removes voters that are gone or demoted, and adds or removes others until the number is right.
 */
function adjustVoterCount(states: MemberStates): VotersStep | undefined {
  const { voters, desiredVoterCount } = states.view
  const leaving = voters.filter((id) => states.isGone(id) || states.isDemoted(id))
  const kept = voters.filter((id) => !leaving.includes(id))
  const availableCount = states.learners.length + states.possibleCandidates.length
  const wantedCount = largestOdd(Math.min(desiredVoterCount, kept.length + availableCount))
  if (kept.length >= wantedCount) {
    if (leaving.length === 0 && kept.length === wantedCount) return undefined
    return removeVoters(states, leaving, kept, wantedCount)
  }
  const canAdd = states.learners.length + states.candidates.length > 0
  if (voters.length % 2 === 0 && !canAdd) {
    // Four voters tolerate one failure, as three do, but need one more vote to decide. So remove a voter.
    const first = leaving.slice(0, 1)
    return removeVoters(states, first, withoutMembers(voters, ...first), voters.length - 1)
  }
  return leaving.length > 0
    ? replaceVoter(states, leaving, kept, wantedCount)
    : addVoters(states, wantedCount)
}

/** Removes the voters in `leaving`, and demotes surplus voters to standbys. */
function removeVoters(
  states: MemberStates,
  leaving: readonly MemberId[],
  kept: readonly MemberId[],
  wantedCount: number,
): VotersStep {
  const remaining = [...kept]
  const demote: MemberId[] = []
  while (remaining.length > wantedCount) {
    const removed = leastValuableVoter(states, remaining)
    remaining.splice(remaining.indexOf(removed), 1)
    demote.push(removed)
  }
  const reasons = leaving.map((id) => `${states.nameOf(id)} ${removalReason(states, id)}`)
  const why =
    leaving.length > 0
      ? `${reasons.join(', ')}; the cluster now has ${countText(wantedCount)}`
      : `the cluster now has ${countText(wantedCount)} instead of ${kept.length}`
  return changeVoters(states, { add: [], demote, remove: leaving, why })
}

/**
 * Replaces voters one for one, so that their number stays the same. Dead voters are replaced before demoted
 * ones.
 */
function replaceVoter(
  states: MemberStates,
  leaving: readonly MemberId[],
  kept: readonly MemberId[],
  wantedCount: number,
): VotersStep {
  const { voters } = states.view
  const [first] = leaving.toSorted((a, b) => Number(states.isAlive(a)) - Number(states.isAlive(b)))
  const removed = first as MemberId
  const reason = `${states.nameOf(removed)} ${removalReason(states, removed)}`
  const learner = bestLearner(states, kept)
  if (learner === undefined) return addLearner(states, kept, reason)
  if (!states.isAliveAndCaughtUp(learner)) {
    // Keep the voters until the learner has caught up. If the learner dies before that, the cluster loses no voter.
    return waitFor(states, learner)
  }
  const extra = Math.max(0, voters.length - wantedCount)
  const why = `${reason}; ${states.nameOf(learner)} replaces it as voter`
  const add = [learner]
  // Remove as many surplus voters as possible in the same change. Steps of two keep the number of voters odd.
  // The leader comes last, because it can be removed only after another member has become leader.
  const others = leaving.filter((id) => id !== removed)
  others.sort((a, b) => Number(a === states.view.self) - Number(b === states.view.self))
  for (let othersCount = extra; othersCount > 0; othersCount -= 2) {
    const remove = [removed, ...others.slice(0, othersCount)]
    const next = [...withoutMembers(voters, ...remove), ...add]
    if (!remove.includes(states.view.self) && hasLiveMajority(states, next)) {
      return changeVoters(states, { add, demote: [], remove, why })
    }
  }
  return changeVoters(states, { add, demote: [], remove: [removed], why })
}

/**
 * Adds two voters if the number of voters is odd, and one if it is even. The result is always odd, because an even
 * number does not help: four voters tolerate one failure, as three do.
 */
function addVoters(states: MemberStates, wantedCount: number): VotersStep | undefined {
  const { voters } = states.view
  const missing = wantedCount - voters.length
  const ready = sortByValue(states, states.learners, voters).filter((id) =>
    states.isAliveAndCaughtUp(id),
  )
  const count = voters.length % 2 === 0 ? 1 : 2
  if (ready.length >= count) {
    const add = ready.slice(0, count)
    const why = `${states.joinNames(add)} can vote; the cluster now has ${countText(voters.length + count)}`
    return changeVoters(states, { add, demote: [], remove: [], why })
  }
  if (states.learners.length < missing) {
    const existing = [...voters, ...states.learners]
    const step = addLearner(states, existing, `the cluster can have ${countText(wantedCount)}`)
    if (step.kind === 'addLearner') return step
  }
  const unready = states.learners.find((id) => !states.isAliveAndCaughtUp(id))
  return unready === undefined ? undefined : waitFor(states, unready)
}

function replaceLostVoter(states: MemberStates): VotersStep | undefined {
  const { voters } = states.view
  const removed = voters.find((id) => states.isLostForLong(id))
  if (removed === undefined) return undefined
  const remaining = voters.filter((id) => id !== removed)
  const learner = bestLearner(states, remaining)
  const reason = `${states.nameOf(removed)} has been lost for ten minutes`
  if (learner === undefined) {
    const step = addLearner(states, remaining, reason)
    return step.kind === 'addLearner' ? step : undefined
  }
  if (!states.isAliveAndCaughtUp(learner)) return waitFor(states, learner)
  const why = `${reason}; ${states.nameOf(learner)} replaces it as voter`
  return changeVoters(states, { add: [learner], demote: [], remove: [removed], why })
}

/** Why a machine is a better voter than another one, for each part of a `Cost`. */
const swapReasons = [
  'may vote, unlike one of the voters',
  'was promoted by an operator',
  'has a disk',
  'is lost less often',
  'is in another failure domain',
] as const satisfies { length: Cost['length'] }

/** Swaps one voter if the new set of voters matches the operator's settings better, or survives more failures. */
function improveVoters(states: MemberStates): VotersStep | undefined {
  const { view } = states
  const { voters } = view
  const currentCost = costOf(machinesOf(states, voters), states.promoted)
  let best: { cost: Cost; removed: MemberId; machine: VoterMachine } | undefined
  const candidates = distinctByCost([...machinesOf(states, states.learners), ...states.candidates])
  for (const removed of voters.toReversed()) {
    if (!states.isAlive(removed)) continue
    const remaining = machinesOf(states, withoutMembers(voters, removed))
    for (const machine of candidates) {
      const cost = costOf([...remaining, machine], states.promoted)
      const isBetter = compareCosts(cost, currentCost) < 0
      const isBest = best === undefined || compareCosts(cost, best.cost) < 0
      // The leader is demoted only if no other swap is as good.
      const sparesLeader =
        best?.removed === view.self && removed !== view.self && compareCosts(cost, best.cost) === 0
      if (isBetter && (isBest || sparesLeader)) best = { cost, removed, machine }
    }
  }
  if (best === undefined) return undefined
  const { removed, machine, cost } = best
  const learner = states.learners.find((id) => states.machineOf(id)?.id === machine.id)
  const improvedPart = cost.findIndex((count, at) => count < (currentCost[at] as number))
  const reason = `${machine.name} ${swapReasons[improvedPart]}`
  if (learner === undefined) return { kind: 'addLearner', machine: machine.id, why: reason }
  if (!states.isAliveAndCaughtUp(learner)) return waitFor(states, learner)
  const why = `${reason}; it replaces ${states.nameOf(removed)} as voter`
  return changeVoters(states, { add: [learner], demote: [removed], remove: [], why })
}

/**
 * Keeps one machine from each set of machines that have the same effect on `costOf`. A large cluster has many
 * candidates, but few failure domains.
 */
function distinctByCost(machines: readonly VoterMachine[]): readonly VoterMachine[] {
  const distinct = new Map<string, VoterMachine>()
  for (const machine of machines) {
    const key = `${machine.preference === 'voter'} ${machine.durable} ${machine.flaps} ${machine.domain}`
    if (!distinct.has(key)) distinct.set(key, machine)
  }
  return [...distinct.values()]
}

function adjustStandbyCount(states: MemberStates): VotersStep | undefined {
  const { voters, desiredVoterCount } = states.view
  const { learners } = states
  if (learners.length > standbysMax) {
    const surplus = sortByValue(states, learners, voters).at(-1) as MemberId
    const why = `${states.nameOf(surplus)} is not needed as a standby`
    return { kind: 'change', add: [], demote: [], remove: [surplus], why }
  }
  // A standby that flaps would be dropped at each loss, and need a snapshot at each return.
  if (learners.length < standbysMax && states.candidates.some(({ flaps }) => !flaps)) {
    const step = addLearner(states, [...voters, ...learners], 'the cluster needs another standby')
    if (step.kind === 'addLearner') return step
  }
  return voters.length < desiredVoterCount
    ? none(
        `the cluster should have ${countText(desiredVoterCount)}, but too few machines may vote. Next: join another machine with a token from "jangada token add --voter", or admit a blank machine with "jangada machine admit MACHINE --disk"`,
      )
    : undefined
}

interface Change {
  readonly add: readonly MemberId[]
  readonly demote: readonly MemberId[]
  readonly remove: readonly MemberId[]
  readonly why: string
}

/**
 * Returns the step for a change of the voters. The leader never removes or demotes itself, and a majority of the
 * new voters must be alive.
 */
function changeVoters(states: MemberStates, { add, demote, remove, why }: Change): VotersStep {
  const { voters, self } = states.view
  const removed = [...demote, ...remove]
  if (removed.includes(self)) {
    const to = chooseSuccessor(states, withoutMembers(voters, ...removed))
    if (to !== undefined) return { kind: 'transfer', to, why }
    // No other voter can lead yet. This step only adds the new voters, and a later one removes the leader.
    if (add.length === 0)
      return none(`${states.nameOf(self)} remains a voter, because no other member can lead yet`)
    return { kind: 'change', add, demote: [], remove: [], why }
  }
  const next = [...withoutMembers(voters, ...removed), ...add]
  if (!hasLiveMajority(states, next)) {
    return none(`too few of the new voters are ready for a majority: ${states.joinNames(next)}`)
  }
  return { kind: 'change', add, demote, remove, why }
}

const hasLiveMajority = (states: MemberStates, voters: readonly MemberId[]): boolean =>
  voters.filter((id) => states.isAlive(id)).length >= majorityOf(voters.length)

/** Returns the member that is ready to lead and has the most log entries. */
function chooseSuccessor(states: MemberStates, ids: readonly MemberId[]): MemberId | undefined {
  const match = (id: MemberId): number => states.member(id)?.match ?? 0
  return ids
    .filter((id) => states.isAliveAndCaughtUp(id))
    .toSorted((a, b) => match(b) - match(a) || a - b)[0]
}

function addLearner(
  states: MemberStates,
  otherVoters: readonly MemberId[],
  why: string,
): VotersStep {
  const [machine] = states.candidates.toSorted(
    (a, b) => compareValue(states, otherVoters, a, b) || (a.id < b.id ? -1 : 1),
  )
  if (machine === undefined) return none(`${why}, but no other machine may vote`)
  return { kind: 'addLearner', machine: machine.id, why }
}

const waitFor = (states: MemberStates, learner: MemberId): VotersStep =>
  none(`${states.nameOf(learner)} is still catching up`)

/**
 * Returns the learner that gives the lowest `costOf` together with the voters in `remaining`. Learners that have caught
 * up take precedence over all others.
 */
function bestLearner(states: MemberStates, remaining: readonly MemberId[]): MemberId | undefined {
  const ordered = sortByValue(states, states.learners, remaining)
  return ordered.find((id) => states.isAliveAndCaughtUp(id)) ?? ordered[0]
}

function sortByValue(
  states: MemberStates,
  learners: readonly MemberId[],
  otherVoters: readonly MemberId[],
): MemberId[] {
  return learners.toSorted((a, b) => {
    const machineA = states.machineOf(a)
    const machineB = states.machineOf(b)
    if (machineA === undefined || machineB === undefined) return a - b
    return compareValue(states, otherVoters, machineA, machineB) || a - b
  })
}

function compareValue(
  states: MemberStates,
  otherVoters: readonly MemberId[],
  a: VoterMachine,
  b: VoterMachine,
): number {
  const others = machinesOf(states, otherVoters)
  const { promoted } = states
  return compareCosts(costOf([...others, a], promoted), costOf([...others, b], promoted))
}

/**
 * Chooses the voter to remove: dead voters first, then the voter whose removal leaves the set with the lowest `costOf`.
 * Among equals, the newest member is chosen first, and the leader last.
 */
function leastValuableVoter(states: MemberStates, voters: readonly MemberId[]): MemberId {
  const { self } = states.view
  const cost = (id: MemberId): Cost =>
    costOf(machinesOf(states, withoutMembers(voters, id)), states.promoted)
  const [removed] = voters.toSorted(
    (a, b) =>
      Number(states.isAlive(a)) - Number(states.isAlive(b)) ||
      compareCosts(cost(a), cost(b)) ||
      Number(a === self) - Number(b === self) ||
      b - a,
  )
  return removed as MemberId
}

const withoutMembers = (ids: readonly MemberId[], ...removed: readonly MemberId[]): MemberId[] =>
  ids.filter((id) => !removed.includes(id))

const machinesOf = (states: MemberStates, ids: readonly MemberId[]): VoterMachine[] =>
  ids.flatMap((id) => states.machineOf(id) ?? [])

const countText = (voters: number): string => (voters === 1 ? '1 voter' : `${voters} voters`)
