/**
 * Reads and extends `campaign.json` in this directory. That file lists the seed ranges that have been simulated, with
 * their results.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Totals } from './report.ts'

const file = path.join(import.meta.dirname, 'campaign.json')

export interface CampaignRange {
  /** The first and the last seed. */
  readonly range: readonly [first: number, last: number]
  /** The commit under test. A `+` at its end means that the working tree had uncommitted changes. */
  readonly commit: string
  readonly seeds: number
  /** Seeds that failed. */
  readonly failed: readonly number[]
  /** Elapsed real time. */
  readonly seconds: number
}

export const campaign = (): readonly CampaignRange[] =>
  JSON.parse(readFileSync(file, 'utf8')) as readonly CampaignRange[]

export function recordCampaign(first: number, totals: Totals, seconds: number): void {
  const entry: CampaignRange = {
    range: [first, first + totals.seeds - 1],
    commit: currentCommit(),
    seeds: totals.seeds,
    failed: totals.failed.toSorted((a, b) => a - b),
    seconds: Math.round(seconds),
  }
  const lines = [...campaign(), entry].map((each) => `  ${JSON.stringify(each)}`)
  writeFileSync(file, `[\n${lines.join(',\n')}\n]\n`)
}

function currentCommit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' }).trim()
  const isChanged = git('status', '--porcelain', '--', '../../src', '.', ':!campaign.json') !== ''
  return git('rev-parse', '--short', 'HEAD') + (isChanged ? '+' : '')
}
