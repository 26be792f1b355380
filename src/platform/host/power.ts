/** Implements `ports/Power` with ethtool(8) and systemctl(1). */
import { readdir } from 'node:fs/promises'
import path from 'node:path'
import { describeError } from '../../base/errors.ts'
import type { Power } from '../../ports/host/power.ts'
import { hasProgram, runCommand } from '../commands.ts'
import { networkLinks } from '../sockets/datagrams.ts'

const ethtoolMsMax = 2000
const powerOffRequestMsMax = 60_000

export const systemPower = (): Power => ({
  links: networkLinks,
  enableWakeOnLan: async (link) => {
    if (!(await hasProgram('ethtool'))) return 'ethtool is not installed there'
    const cards = await cardsBelow('/sys/class/net', link)
    const problems = await Promise.all(cards.map(enableOnCard))
    // A broadcast reaches every network card of a bond or bridge, so it is enough if one card has Wake-on-LAN enabled.
    return problems.includes(undefined) ? undefined : problems[0]
  },
  powerOff: async () => {
    await runCommand('systemctl', ['poweroff'], { timeoutMs: powerOffRequestMsMax })
  },
})

/**
 * Returns the network cards below a bond, bridge or VLAN, or else `link` itself. The recursion is finite, because the
 * kernel allows no cycles among links.
 */
export async function cardsBelow(directory: string, link: string): Promise<string[]> {
  const names = await readdir(path.join(directory, link)).catch(() => [])
  const lower = names.flatMap((name) => /^lower_(.+)/.exec(name)?.[1] ?? [])
  if (lower.length === 0) return [link]
  return (await Promise.all(lower.map((name) => cardsBelow(directory, name)))).flat()
}

/** Reads the output of `ethtool CARD`, in which the letter `g` stands for the magic packet. */
export function parseWakeOnLan(output: string): 'unsupported' | 'disabled' | 'enabled' {
  if (!/^\s*Supports Wake-on: \w*g/m.test(output)) return 'unsupported'
  return /^\s*Wake-on: \w*g/m.test(output) ? 'enabled' : 'disabled'
}

async function enableOnCard(card: string): Promise<string | undefined> {
  const ethtool = (...args: string[]) => runCommand('ethtool', args, { timeoutMs: ethtoolMsMax })
  try {
    if (parseWakeOnLan(await ethtool(card)) === 'disabled') await ethtool('-s', card, 'wol', 'g')
    const state = parseWakeOnLan(await ethtool(card))
    if (state === 'enabled') return undefined
    return state === 'unsupported'
      ? `its network card ${card} does not support Wake-on-LAN`
      : `its network card ${card} keeps Wake-on-LAN disabled`
  } catch (error) {
    return `Wake-on-LAN cannot be enabled on ${card}: ${describeError(error)}`
  }
}
