/** The report that is printed after simulating a range of seeds. Each seed determines one simulation run. */
import { effectKinds } from './effects.ts'
import { faultKinds } from './faults/kinds.ts'
import type { SeedResult } from './simulation.ts'

export function printFailure(result: SeedResult, say: (line: string) => void): void {
  const afterMs = Math.round(result.simulatedMs)
  say(`seed ${result.seed} FAILED after ${afterMs} ms: ${result.failure}`)
  for (const line of result.timeline) say(`  ${line}`)
  say(`  to repeat it: npm run sim -- --seed ${result.seed} --verbose`)
  say(
    `  to stop just before the failure: npm run sim -- --seed ${result.seed} --until ${afterMs - 10}`,
  )
}

export class Totals {
  readonly #occurrences = new Map<string, number>()
  readonly #operations = new Map<string, number>()
  readonly #recoveryMs: number[] = []
  readonly #machines: number[] = []
  #simulatedMs = 0
  #events = 0
  seeds = 0
  readonly failed: number[] = []

  add(result: SeedResult): void {
    this.seeds += 1
    if (result.failure === undefined) this.#recoveryMs.push(result.recoveryMs)
    else this.failed.push(result.seed)
    this.#machines.push(result.machines)
    this.#simulatedMs += result.simulatedMs
    this.#events += result.eventCount
    const occurrences = { ...result.faults, ...result.effects }
    for (const [kind, count] of Object.entries(occurrences))
      addToCount(this.#occurrences, kind, count)
    for (const [kind, count] of Object.entries(result.operations)) {
      addToCount(this.#operations, kind, count)
    }
  }

  /** The fault kinds and effect kinds (such as `lost write`) that did not occur in any seed. */
  get missing(): string[] {
    return [...faultKinds, ...effectKinds].filter((kind) => !this.#occurrences.get(kind))
  }

  lines(): string[] {
    const list = (kinds: readonly string[]): string[] =>
      kinds.map((kind) => `  ${kind.padEnd(18)} ${this.#occurrences.get(kind) ?? 0}`)
    const requests = [...this.#operations].map(([kind, count]) => `${count} ${kind}`).join(', ')
    const seconds = Math.round(this.#simulatedMs / 1000)
    const recoveries = this.#recoveryMs.map(Math.round).toSorted((a, b) => a - b)
    const median = recoveries[Math.floor(recoveries.length / 2)] ?? 0
    const sizes = `${Math.min(...this.#machines)} to ${Math.max(...this.#machines)} machines`
    return [
      'faults:',
      ...list(faultKinds),
      'effects:',
      ...list(effectKinds),
      `requests: ${requests}`,
      `recovery after the faults: median ${median} ms, longest ${recoveries.at(-1) ?? 0} ms`,
      `${seconds} s of simulated time, ${this.#events} events, ${this.seeds} seeds of ${sizes}`,
    ]
  }
}

function addToCount<K>(totals: Map<K, number>, key: K, count: number): void {
  totals.set(key, (totals.get(key) ?? 0) + count)
}
