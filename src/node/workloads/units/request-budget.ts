/** The limits on all unit files of one request together. Each file also has limits of its own, in `core/units`. */
import { JangadaError } from '../../../base/errors.ts'
import type { PlacementRules } from '../../../base/units/placement-rules.ts'
import type { Needs } from '../../../base/units/resources.ts'

const limits = {
  /** A template's file is counted again for each instance. */
  'characters of unit files': 8 * 1024 * 1024,
  /**
   * The scheduler compares each pattern with the names of all units. Without this limit, a template of 30 kB with 256
   * patterns and a thousand instances took minutes.
   */
  'names in Conflicts= and Replaces=': 4096,
  /** Each port is a record in memory, and a port range of ten characters can cover thousands of ports. */
  ports: 100_000,
}

/** The methods throw JGD_TOO_LARGE when a limit is exceeded. `copies`: the number of units that have the file. */
export class RequestBudget {
  readonly #remaining = { ...limits }
  readonly #request: string
  readonly #hint: string

  /** `request` is a noun for the error, such as `plan`. */
  constructor(request: string, hint: string) {
    this.#request = request
    this.#hint = hint
  }

  /** Call this before the file is parsed. */
  spendText(file: string, copies = 1): void {
    this.#spend('characters of unit files', copies * file.length)
  }

  spendParsed({ ports }: Needs, rules: PlacementRules | undefined, copies = 1): void {
    const { conflicts = [], replaces = [] } = rules ?? {}
    this.#spend('ports', copies * ports.length)
    this.#spend('names in Conflicts= and Replaces=', copies * (conflicts.length + replaces.length))
  }

  #spend(what: keyof typeof limits, amount: number): void {
    this.#remaining[what] -= amount
    if (this.#remaining[what] >= 0) return
    const message = `the units of one ${this.#request} have at most ${limits[what]} ${what}`
    throw new JangadaError('JGD_TOO_LARGE', message, { hint: this.#hint })
  }
}
