/** Docker Compose's `--timeout`. It applies to the stops that a command requests, but not to those of an update. */
import { stopGraceMsMax } from '../../../base/units/projects.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import { wholeNumber } from '../options.ts'

export const timeoutOption = {
  timeout: {
    alias: 't',
    ...wholeNumber(
      'Kill a container this many seconds after its stop signal (default: its stop_grace_period)',
      0,
      stopGraceMsMax / 1000,
    ),
  },
} as const

/** For `up`. Warns if a service's grace period is longer than `--timeout`. Throws JGD_USAGE if it is shorter. */
export function checkStopTimeout(
  args: GlobalArguments & { readonly timeout: number | undefined; readonly services?: string[] },
  services: readonly { readonly name: string; readonly file: string }[],
): void {
  const { timeout, services: names = [] } = args
  if (timeout === undefined) return
  for (const { name, file } of services) {
    // A period of 0 is written as `1ms`.
    const seconds = Number(/^TimeoutStopSec=(\d+)$/m.exec(file)?.[1] ?? 0)
    if (seconds === timeout || (names.length > 0 && !names.includes(name))) continue
    const reason = `--timeout does not apply to the containers that "up" replaces or removes. The stop_grace_period of ${name} is ${seconds} s`
    if (seconds > timeout) args.environment.stderr(`warning: ${reason}\n`)
    else
      throw usageError(
        reason,
        `leave out --timeout. To give the containers this time, first deploy "stop_grace_period: ${timeout}s", or run: jangada compose stop -t ${timeout}`,
      )
  }
}
