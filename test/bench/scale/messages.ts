/** The messages between the benchmark and its processes of hollow workers. */

export type Command =
  | {
      readonly kind: 'join'
      readonly numbers: readonly number[]
      readonly token: string
      readonly address: string
    }
  /** Concerns the machines whose numbers are below `below`. */
  | { readonly kind: 'power-off'; readonly below: number }
  | { readonly kind: 'power-on' }
  | { readonly kind: 'count' }

/** The answer to each command. Only `stopped` includes the machines without power. */
export interface Counts {
  /** Machines whose heartbeats a leader has acknowledged since their start. */
  readonly acknowledged: number
  /** Units that the agents know of. */
  readonly placed: number
  readonly running: number
  /** Running containers with `updatedLabel`. */
  readonly updated: number
  /** Containers that agents have stopped so far. */
  readonly stopped: number
}

export const updatedLabel = 'updated'
export const hollowSubnet = '10.78.0.0/16'
/** Numbers begin at 0. */
export const addressOf = (number: number): string =>
  `10.78.${Math.floor(number / 250)}.${(number % 250) + 1}`
