/** Asks this machine's own BMC for its address, through the kernel's driver. That needs no password. */
import { existsSync } from 'node:fs'
import { hasProgram, runCommand } from '../commands.ts'

const timeoutMs = 30_000

/** Reads the output of `ipmitool lan print`. */
export const parseLanAddress = (output: string): string | undefined =>
  /^IP Address +: (?!0\.)(\d{1,3}(?:\.\d{1,3}){3})$/m.exec(output)?.[1]

/** Undefined without a BMC, its driver or ipmitool. Never rejects. */
export async function readOwnBmcAddress(): Promise<string | undefined> {
  if (!existsSync('/sys/class/ipmi/ipmi0') || !(await hasProgram('ipmitool'))) return undefined
  // The node's sandbox has no devices.
  const service = ['--quiet', '--pipe', '--collect', `--property=RuntimeMaxSec=${timeoutMs}ms`]
  // ipmitool fails if the BMC lacks one of the settings that it prints after the address.
  const command = ['sh', '-c', 'ipmitool lan print || true']
  const output = runCommand('systemd-run', [...service, ...command], { timeoutMs })
  return parseLanAddress(await output.catch(() => ''))
}
