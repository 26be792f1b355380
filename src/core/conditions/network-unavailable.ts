/**
 * `NetworkUnavailable`: the machine cannot forward the packets of containers, and its node cannot repair that.
 *
 * The node never restores the firewall rules of the container engine. The engine creates them when
 * it starts. They are lost when a program loads a new rule set (`nft flush ruleset`, `iptables-restore`). Then
 * containers cannot connect to other hosts, and no container with a published port can start. Ports that are
 * already published still answer, through the engine's own proxy.
 */
import {
  type ActiveCondition,
  updateLevel,
  type LevelState,
  levelOf,
  type Threshold,
} from './active-condition.ts'

/** Time between two checks while the rules exist and the kernel announces no change. It is long because each check spawns a process. */
export const firewallCheckEveryMs = 60_000

/** The measured level is 1 while the rules are missing, and otherwise 0. */
export const firewallThreshold: Threshold = {
  beginsAt: 1,
  endsBelow: 1,
  // The engine needs this time to create the rules: after it starts, and after firewalld has reloaded its rules.
  beginsAfterMs: 15_000,
  endsAfterMs: 0,
}

export interface FirewallState {
  readonly missing: LevelState
  readonly condition: ActiveCondition | undefined
}

export function initialFirewallState(known: readonly ActiveCondition[]): FirewallState {
  const condition = known.find(({ reason }) => reason === 'FirewallRulesMissing')
  return { missing: levelOf(condition), condition }
}

/** `rulesExist`: undefined when the engine creates no rules. `name`: the machine's name in the message. */
export function updateFirewallRules(
  previous: FirewallState,
  rulesExist: boolean | undefined,
  nowMs: number,
  name: string,
): FirewallState {
  const missing = updateLevel(
    previous.missing,
    rulesExist === false ? 1 : 0,
    firewallThreshold,
    nowMs,
  )
  return {
    missing,
    condition: missing.isHigh ? (previous.condition ?? rulesMissing(name)) : undefined,
  }
}

const rulesMissing = (name: string): ActiveCondition => ({
  type: 'NetworkUnavailable',
  reason: 'FirewallRulesMissing',
  message:
    `the firewall rules of the container engine are missing on ${name}: its containers have no network access, and containers ` +
    'with published ports cannot start. Another program has replaced the rules',
  remedy: 'run "systemctl restart docker" on that machine',
})

/** The outcome of this process's attempts to set up one part of the kernel's network. Times are monotonic. */
export type SetupState =
  | { readonly kind: 'unknown' | 'done' }
  | { readonly kind: 'failing'; readonly firstMs: number; readonly lastMs: number }

/** A single failure may be a race with another program. The next regular attempt comes after five seconds. */
const failingMsMin = 4000

export const afterFailure = (state: SetupState, nowMs: number): SetupState => ({
  kind: 'failing',
  firstMs: state.kind === 'failing' ? state.firstMs : nowMs,
  lastMs: nowMs,
})

const setupTexts = {
  ForwardingOff: (name: string) => ({
    message: `IP forwarding is off on ${name}, and its node cannot switch it on: its containers have no network access`,
    remedy: 'set the sysctl net.ipv4.ip_forward to 1 on that machine',
  }),
  OverlaySetupFailed: (name: string) => ({
    message: `${name} cannot write the rules and routes of the overlay, so its service ports may not answer`,
    remedy: 'see the cause in "jangada events"',
  }),
}

/** A condition in `previous` lasts until an attempt succeeds. */
export function setupCondition(
  reason: keyof typeof setupTexts,
  state: SetupState,
  previous: readonly ActiveCondition[],
  name: string,
): ActiveCondition | undefined {
  if (state.kind === 'done') return undefined
  if (state.kind === 'failing' && state.lastMs - state.firstMs >= failingMsMin)
    return { type: 'NetworkUnavailable', reason, ...setupTexts[reason](name) }
  return previous.find((each) => each.reason === reason)
}
