/**
 * Keeps chains of our own in iptables, whose tables we share with the container engine and the operator. Both may add,
 * move or remove rules at any time, so callers repeat `ensureChains`.
 */
import { runCommand } from '../commands.ts'

/** Runs a program to its end and resolves with its output. */
export type RunProgram = (
  program: string,
  args: readonly string[],
  input: string,
) => Promise<string>

export interface Jump {
  /** A built-in chain, or a chain of the engine. A chain that does not exist gets no jump. */
  readonly from: string
  readonly to: string
  /** The jump precedes every rule of `from` that matches. If none matches, a new jump is appended. */
  readonly before: RegExp
}

export interface TableChains {
  readonly table: 'raw' | 'mangle' | 'filter'
  /** The rules of each chain, spelled as `iptables-save` prints them, without `-A CHAIN`. */
  readonly chains: Readonly<Record<string, readonly string[]>>
  /** Chains of other programs that the rules jump to. They are created if they are missing, and never emptied. */
  readonly foreignChains?: readonly string[]
  readonly jumps: readonly Jump[]
}

const timeoutMs = 10_000
/** Seconds to wait for another program that changes the rules. */
const waitForLock = ['-w', '5']
/** A write fails if another program has changed the same chain since it was read, as the engine does when it starts. */
const attemptsMax = 3
/** Enough for a million rules. If the start of the output were cut off, its tables would look empty. */
const stdoutCharactersMax = 128 * 1024 * 1024
const builtInChains = new Set(['PREROUTING', 'INPUT', 'FORWARD'])

const runLocally: RunProgram = (program, args, input) =>
  runCommand(program, args, { timeoutMs, input, stdoutCharactersMax })

/**
 * Writes what differs, in one transaction for each table. The rules of other programs stay as they are. Resolves with
 * false if everything was up to date. Rejects with JGD_COMMAND_FAILED, for example without iptables.
 */
export async function ensureChains(
  tables: readonly TableChains[],
  run: RunProgram = runLocally,
): Promise<boolean> {
  for (let attempt = 1; ; attempt += 1) {
    const saved = (await run('iptables-save', [], '')).split(/^\*/m)
    const input = tables.flatMap((wanted) => {
      const existing = saved.find((text) => text.startsWith(`${wanted.table}\n`)) ?? ''
      const changes = changesFor(wanted, existing.split('\n'))
      return changes.length === 0 ? [] : [`*${wanted.table}`, ...changes, 'COMMIT\n']
    })
    if (input.length === 0) return false
    try {
      await run('iptables-restore', [...waitForLock, '--noflush'], input.join('\n'))
      return true
    } catch (error) {
      if (attempt === attemptsMax) throw error
    }
  }
}

/** Returns input for `iptables-restore`. `lines` is one table of `iptables-save`. */
function changesFor(wanted: TableChains, lines: readonly string[]): readonly string[] {
  const exists = (chain: string): boolean =>
    builtInChains.has(chain) || lines.some((line) => line.startsWith(`:${chain} `))
  const rulesOf = (chain: string): readonly string[] =>
    lines.flatMap((line) => (line.startsWith(`-A ${chain} `) ? line.slice(chain.length + 4) : []))
  const outdated = Object.entries(wanted.chains).filter(
    ([chain, rules]) => !exists(chain) || rulesOf(chain).join('\n') !== rules.join('\n'),
  )
  return [
    // This creates a chain, or empties it.
    ...outdated.map(([chain]) => `:${chain} - [0:0]`),
    ...(wanted.foreignChains ?? []).flatMap((chain) => (exists(chain) ? [] : `-N ${chain}`)),
    ...outdated.flatMap(([chain, rules]) => rules.map((rule) => `-A ${chain} ${rule}`)),
    ...wanted.jumps.flatMap((jump) =>
      exists(jump.from) ? placeJump(jump, rulesOf(jump.from)) : [],
    ),
  ]
}

function placeJump({ from, to, before }: Jump, rules: readonly string[]): readonly string[] {
  const jump = `-j ${to}`
  const others = rules.filter((rule) => rule !== jump)
  const copies = rules.length - others.length
  const at = others.findIndex((rule) => before.test(rule))
  if (copies === 1 && (at < 0 || rules.indexOf(jump) <= at)) return []
  return [
    ...Array.from({ length: copies }, () => `-D ${from} ${jump}`),
    at < 0 ? `-A ${from} ${jump}` : `-I ${from} ${at + 1} ${jump}`,
  ]
}
