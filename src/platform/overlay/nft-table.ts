/** Keeps one nftables table up to date. Each change is one transaction, and established connections continue. */
import { randomUUID } from 'node:crypto'
import { ConcurrencyLimit } from '../../base/concurrency/limit.ts'

/** With this many stamps, the next change checks and removes them. */
const stampsMax = 16

export interface Ruleset {
  /** The sets and the base chains. A change replaces the whole table. */
  readonly frame: string
  /** The rules of the other chains, by name. A change replaces only that chain. */
  readonly chains: ReadonlyMap<string, string>
}

/**
 * The input for `nft` that turns `before` into `after`; empty if they are equal. `before` is undefined if it is
 * unknown.
 */
function nftScript(table: string, after: Ruleset, before: Ruleset | undefined): string {
  const declare = (chains: Iterable<readonly [string, string]>): string =>
    Array.from(chains, ([name, rules]) => `chain ${name} {\n${rules}\n}\n`).join('')
  // The first line creates the table, so that the second cannot fail.
  if (before?.frame !== after.frame)
    return `table ${table}\ndelete table ${table}\ntable ${table} {\n${after.frame}\n${declare(after.chains)}}\n`
  const changed = [...after.chains].filter(([name, rules]) => before.chains.get(name) !== rules)
  const outdated = [...before.chains].filter(([name, rules]) => after.chains.get(name) !== rules)
  return [
    ...outdated.map(([name]) => `flush chain ${table} ${name}\n`),
    changed.length === 0 ? '' : `table ${table} {\n${declare(changed)}}\n`,
    ...outdated.map(([name]) => (after.chains.has(name) ? '' : `delete chain ${table} ${name}\n`)),
  ].join('')
}

export class NftTable {
  readonly #name: string
  readonly #nft: (args: string, input?: string) => Promise<string>
  readonly #oneAtATime = new ConcurrencyLimit(1)
  #wanted: Ruleset | undefined
  /** Undefined when the kernel's state is unknown. */
  #applied: Ruleset | undefined
  /**
   * Each transaction appends a random stamp to a chain that no packet passes. A saved ruleset that is loaded removes or
   * repeats some. With only the latest stamp, the next change would hide that.
   */
  #stamps: readonly string[] = []

  /** `name` includes the family. */
  constructor(name: string, nft: (args: string, input?: string) => Promise<string>) {
    this.#name = name
    this.#nft = nft
  }

  /** Without an argument, restores the last ruleset if `isIntact` has missed it. Rejects with JGD_COMMAND_FAILED. */
  apply(ruleset = this.#wanted): Promise<void> {
    this.#wanted = ruleset
    return this.#oneAtATime.run(async () => {
      const wanted = this.#wanted
      if (wanted === undefined) return
      const script = nftScript(this.#name, wanted, this.#applied)
      if (script === '') return
      const isPartial = this.#applied?.frame === wanted.frame
      this.#applied = undefined
      if (!isPartial) await this.#load(script, [])
      else if (!(await this.#tryChange(script)))
        await this.#load(nftScript(this.#name, wanted, undefined), [])
      this.#applied = wanted
    })
  }

  /** False if another program has removed or flushed the table, or has loaded an old copy of it. Never rejects. */
  isIntact(): Promise<boolean> {
    return this.#oneAtATime.run(async () => {
      if (this.#wanted === undefined) return true
      if (!(await this.#hasStamps())) this.#applied = undefined
      return this.#applied !== undefined
    })
  }

  /** False if the table must be replaced, as when another program has removed the chains that the script changes. */
  async #tryChange(script: string): Promise<boolean> {
    const isFull = this.#stamps.length >= stampsMax
    if (isFull && !(await this.#hasStamps())) return false
    try {
      if (isFull) await this.#load(`flush chain ${this.#name} stamps\n${script}`, [])
      else await this.#load(script, this.#stamps)
      return true
    } catch {
      return false
    }
  }

  /** `kept`: the stamps that the script leaves in the table. */
  async #load(script: string, kept: readonly string[]): Promise<void> {
    const stamp = randomUUID()
    const chain = `chain stamps {\ncontinue comment "${stamp}"\n}`
    await this.#nft('-f -', `${script}table ${this.#name} {\n${chain}\n}\n`)
    this.#stamps = [...kept, stamp]
  }

  async #hasStamps(): Promise<boolean> {
    const rules = await this.#nft(`list chain ${this.#name} stamps`).catch(() => '')
    return rules.match(/(?<=comment ")[^"]+/g)?.join() === this.#stamps.join()
  }
}
