/** Prints findings, and runs the checks before `init` and `join`. */
import { JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import type { MachineConfig } from '../../../daemon/config.ts'
import type { ChecksResponse } from '../../../node/api/cluster/checks.ts'
import type { GlobalArguments } from '../command.ts'
import type { Line } from '../output-filter.ts'

export type Findings = ChecksResponse['findings']

export const checkOption = {
  check: {
    type: 'boolean',
    default: true,
    describe: 'First check this machine, as "jangada doctor" does; --no-check skips that',
  },
} as const

export const findingLines = (findings: Findings): Line[] =>
  findings.flatMap(({ severity, machines, problem, next }) => [
    [
      { text: severity, colour: severity === 'error' ? 'red' : 'yellow' },
      `${machines.length === 0 ? '' : ` on ${listNames(machines)}`}: ${problem}`,
    ],
    `  next: ${next}`,
  ])

export const hasError = (findings: Findings): boolean =>
  findings.some(({ severity }) => severity === 'error')

/** Prints the findings, and resolves with them if they are only warnings. Rejects with JGD_CHECK_FAILED. */
export async function requireFitMachine(
  { environment, check, json }: Pick<GlobalArguments, 'environment' | 'json'> & { check: boolean },
  { stateDirectory, ports }: MachineConfig,
): Promise<Findings> {
  if (!check) return []
  const { isInCluster, findings } = await environment.checkMachine({
    stateDirectory,
    dockerSocket: environment.defaults.dockerSocket,
    freePorts: Object.values(ports) as number[],
  })
  // The command refuses such a machine with a better reason than that its own node has the ports.
  if (isInCluster) return []
  if (!json) environment.stderr(findingLines(findings))
  if (!hasError(findings)) return findings
  throw new JangadaError('JGD_CHECK_FAILED', 'this machine is not ready; nothing was changed', {
    hint: 'fix the errors and repeat the command, or go on anyway with --no-check',
    details: { findings },
  })
}
