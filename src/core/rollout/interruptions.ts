/**
 * Decides whether to refuse an update, or warn about it, because it would stop healthy containers before their turn.
 * Containers stop early when a unit must leave its machine and cannot be displaced (`core/placement/displaced.ts`),
 * and when a network must be recreated (`turns.ts`).
 */
import type { UpdateRule } from '../../base/units/placement-rules.ts'

/** The effect of an update on a unit's healthy container. */
export type Effect =
  /** The container keeps running, or is replaced when its turn comes. */
  | { readonly kind: 'none' }
  /** The container stops at once. With `noMachine`, the unit cannot start again. */
  | { readonly kind: 'move' | 'noMachine'; readonly reason: string }
  /** The container stops together with all others on the network. */
  | { readonly kind: 'network'; readonly network: string }

export interface Interruption {
  readonly isRefused: boolean
  readonly reason: string
}

/**
 * `effects` has one entry for each healthy unit of the service. `update` is the rule in the service's new file.
 * Returns undefined if the update does not violate that rule.
 */
export function interruptionOf(
  service: string,
  update: UpdateRule | undefined,
  effects: readonly Effect[],
): Interruption | undefined {
  const refuse = (reason: string): Interruption => ({ isRefused: true, reason })
  const warn = (reason: string): Interruption => ({ isRefused: false, reason })
  const reasonsOf = (kind: 'move' | 'noMachine'): string[] =>
    effects.flatMap((each) => (each.kind === kind ? each.reason : []))
  const [noMachine] = reasonsOf('noMachine')
  if (noMachine !== undefined)
    return refuse(`no machine could run ${service} after the update: ${noMachine}`)
  if (update === undefined) return undefined
  const early = `${service} has start-first, but would stop before its replacement is healthy`
  const moves = reasonsOf('move')
  if (moves[0] !== undefined) {
    if (update.startsFirst)
      return refuse(`${early}, because it cannot stay on its machine until then: ${moves[0]}`)
    return moves.length > 1 && moves.length === effects.length
      ? refuse(`all containers of ${service} must move, and would stop at once: ${moves[0]}`)
      : warn(
          `${service} must move to another machine, and stops without waiting for its turn in the update: ${moves[0]}`,
        )
  }
  const networks = effects.flatMap((each) => (each.kind === 'network' ? each.network : []))
  if (networks[0] === undefined) return undefined
  const cause = `because the settings of the network ${networks[0]} change`
  if (update.startsFirst) return refuse(`${early}, ${cause}`)
  return networks.length > update.parallelism
    ? warn(`all containers of ${service} stop at once, ${cause}`)
    : undefined
}
