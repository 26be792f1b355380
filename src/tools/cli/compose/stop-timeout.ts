/** Docker Compose's `--timeout`. The stop grace period is part of the unit file, so a command cannot change it. */
import { isJangadaError } from '../../../base/errors.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { wholeNumber } from '../options.ts'
import { readRevision } from './project.ts'

export const timeoutOption = {
  timeout: {
    alias: 't',
    ...wholeNumber('Seconds that a container needs to stop; at most its stop_grace_period', 0),
  },
} as const

/** Warns if a service's grace period is longer than `--timeout`. Rejects with JGD_USAGE if it is shorter. */
export async function checkStopTimeout(
  args: GlobalArguments & { readonly timeout: number | undefined; readonly services?: string[] },
  project: string,
): Promise<void> {
  const { timeout, services: names = [] } = args
  if (timeout === undefined) return
  const { services } = await readRevision(openNode(args), project).catch((error: unknown) => {
    if (isJangadaError(error, 'JGD_NOT_FOUND')) return { services: [] }
    throw error
  })
  for (const { name, file } of services) {
    // A period of 0 is written as `1ms`.
    const seconds = Number(/^TimeoutStopSec=(\d+)$/m.exec(file)?.[1] ?? 0)
    if (seconds === timeout || (names.length > 0 && !names.includes(name))) continue
    const reason = `--timeout cannot change the stop_grace_period of ${name}, which is ${seconds} s`
    if (seconds > timeout) args.environment.stderr(`warning: ${reason}\n`)
    else
      throw usageError(
        reason,
        `leave out --timeout, or deploy "stop_grace_period: ${timeout}s" first`,
      )
  }
}
