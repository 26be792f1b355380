/** Options of the commands that wait for units. */
import type { InferredOptionTypes } from 'yargs'
import type { GlobalArguments } from '../command.ts'
import { wholeNumber } from '../options.ts'

export const pollMs = 250
const timeoutSecondsDefault = 300

export const waitOptions = {
  block: {
    type: 'boolean',
    default: true,
    describe: 'Wait until the units have reached the state; --no-block returns immediately',
  },
  timeout: {
    type: 'string',
    requiresArg: true,
    default: timeoutSecondsDefault,
    coerce: secondsOf,
    describe: `Seconds to wait (default ${timeoutSecondsDefault}); 0 waits without a limit`,
  },
  'block-attempts': wholeNumber(
    `Wait for this number of polls, one every ${pollMs / 1000} s, instead of --timeout`,
    0,
  ),
} as const

/** Options of the commands that place units on machines. */
export const placementWaitOptions = {
  ...waitOptions,
  'wait-for-machine': {
    type: 'boolean',
    describe: 'Also wait while no machine can run a unit',
  },
} as const

function secondsOf(value: string | number): number {
  const seconds = Number(value)
  if (seconds >= 0) return seconds
  throw new Error(`"${value}" is not a number of seconds`)
}

export type WaitArguments = GlobalArguments &
  InferredOptionTypes<typeof waitOptions> &
  Partial<InferredOptionTypes<typeof placementWaitOptions>>

/** The time limit of the wait in milliseconds. 0 means no limit. */
export function timeoutMsOf(args: WaitArguments): number {
  const polls = args['block-attempts']
  return polls === undefined ? args.timeout * 1000 : polls * pollMs
}
