/**
 * Checks that the firewall rules of the Docker engine exist. The engine creates them when it starts. When
 * another program loads a new set of rules, the engine's rules are lost and nothing creates them again
 * (moby/moby#12294, docker/for-linux#1472).
 */
import { runCommand } from '../commands.ts'
import { readEngineSettings, type EngineSettings } from './settings.ts'

const timeoutMs = 5_000

/**
 * True when the engine's rules exist. Undefined when the engine makes no rules, or when the rules cannot be
 * read. `root` is the path at which this process sees the engine's `/` directory.
 */
export async function hasEngineFirewallRules(root: string): Promise<boolean | undefined> {
  if (!createsIptablesRules(await readEngineSettings(root))) return undefined
  try {
    // This rule routes packets to published ports. Anything that wipes the engine's rules removes it too.
    const rules = await runCommand('iptables', ['-w', '3', '-t', 'nat', '-S', 'PREROUTING'], {
      timeoutMs,
    })
    return / -j DOCKER$/m.test(rules)
  } catch {
    return undefined
  }
}

/**
 * True when the engine makes rules that `hasEngineFirewallRules` can find. False when `dockerd` is not running, has
 * no bridge, or has `iptables` switched off (an administrator writes the rules).
 */
export function createsIptablesRules({ daemonArguments, daemonJson }: EngineSettings): boolean {
  const settings = `${daemonArguments.join(' ')}\n${daemonJson}`
  const isOff = /--iptables=false|"iptables"\s*:\s*false/.test(settings)
  const isWithoutBridge = /--bridge[= ]none|"bridge"\s*:\s*"none"/.test(settings)
  return daemonArguments.length > 0 && !isOff && !isWithoutBridge
}
