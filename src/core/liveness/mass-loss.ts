/**
 * Detects a mass loss: many machines are lost within a minute. The usual cause is the network or the power,
 * and the machines come back soon. Their units still start elsewhere, but at a limited rate, so that the
 * other machines are not overloaded.
 */
import { assert } from '../../base/assert.ts'
import { statusOf } from '../../base/machines/status.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import { massLossThreshold } from './decide.ts'

/** Machines that are lost within this time count as one mass loss. */
export const massLossWindowMs = 60_000

/** Machines that are off do not count. Neither do machines that failed to wake up, because they ran no units. */
export const countsForMassLoss = (
  machine: Pick<MachineRecord, 'status' | 'power' | 'wakeFailed'>,
): boolean => ['ready', 'lost'].includes(statusOf(machine)) && machine.wakeFailed !== true

/**
 * Whether a mass loss is in progress. `lostAtMs`: when each lost machine was lost, on the wall clock.
 * `machines`: the number of lost and ready machines. The wall clocks of leaders differ, so a time may lie in
 * the future. Future times are ignored, because they would otherwise count as recent until the clock catches up.
 */
export function isMassLoss(lostAtMs: readonly number[], machines: number, nowMs: number): boolean {
  const recent = lostAtMs.filter((atMs) => atMs <= nowMs && nowMs - atMs < massLossWindowMs)
  return recent.length > massLossThreshold(machines)
}

/** Like `isMassLoss`, but checks every window of `massLossWindowMs`, not only the most recent one. */
export function hadMassLoss(lostAtMs: readonly number[], machines: number): boolean {
  const lossesMin = massLossThreshold(machines) + 1
  const sorted = lostAtMs.toSorted((a, b) => a - b)
  return sorted.some((atMs, at) => {
    const last = sorted[at + lossesMin - 1]
    return last !== undefined && last - atMs < massLossWindowMs
  })
}

/** Each plan goes over all units that wait. So they start in batches, about two a second. */
const batchOf = (perSecond: number): number => Math.max(1, Math.floor(perSecond / 2))

/** Limits the starts of units: `perSecond` on average, with bursts of at most that many. */
export class ReplacementBudget {
  #tokens: number
  #atMs: number

  constructor(perSecond: number, nowMs: number) {
    assert(perSecond > 0, 'the rate is positive')
    this.#tokens = Math.max(1, perSecond)
    this.#atMs = nowMs
  }

  /** The whole number of units that may start now: none, or at least a batch. */
  allowance(perSecond: number, nowMs: number): number {
    const newTokens = (Math.max(0, nowMs - this.#atMs) / 1000) * perSecond
    this.#tokens = Math.min(Math.max(1, perSecond), this.#tokens + newTokens)
    this.#atMs = nowMs
    // A sum of small floating-point parts can be slightly below the whole number.
    const whole = Math.floor(this.#tokens + 1e-9)
    return whole < batchOf(perSecond) ? 0 : whole
  }

  take(count: number): void {
    this.#tokens -= count
  }

  /** The time until the next batch may start; at least 1. */
  waitMs(perSecond: number): number {
    return Math.max(1, Math.ceil(((batchOf(perSecond) - this.#tokens) / perSecond) * 1000))
  }
}
