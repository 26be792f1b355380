/** The steps of a command that changes volumes: say what will happen, begin, show the progress, and wait for the units. */
import { type ErrorCode, JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import type {
  OperationQuery,
  VolumeOperationRow,
} from '../../../node/api/volumes/response-schemas.ts'
import type { VolumePlan } from '../../../node/api/volumes/response-schemas.ts'
import { confirm } from '../cluster/prompt.ts'
import type { GlobalArguments } from '../command.ts'
import { durationText, sizeText } from '../format.ts'
import { ProgressLine } from '../jobs/progress.ts'
import { openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { pollMs, waitOptions } from '../unit-changes/options.ts'
import { launchOutcome } from '../unit-changes/outcomes.ts'
import { waitForUnits } from '../unit-changes/wait-for-units.ts'

/** Estimates assume the speed of a 1 Gbit/s network. */
const bytesPerSecond = 100e6

export type VolumeArguments = GlobalArguments & {
  readonly volume: string
  readonly yes?: boolean | undefined
}

export const volumesText = (names: readonly string[]): string =>
  `${names.length === 1 ? 'volume' : 'volumes'} ${listNames(names)}`

const lossText = ({ copyMs, lossMs }: NonNullable<VolumePlan['loss']>): string =>
  `the writes after ${new Date(copyMs).toISOString()}: at most ${Math.ceil(lossMs / 1000)} s`

export function planLines(plan: VolumePlan): string[] {
  const { kind, from, to, bytes, usesSnapshot, units, loss } = plan
  const place = from === to ? `on ${to}` : `from ${from} to ${to}`
  const size = kind === 'move' || kind === 'export' ? `: ${sizeText(bytes)}` : ''
  const title = `The ${kind} of ${volumesText(plan.volumes)} ${place}${size}`
  if (loss !== undefined) return [title, `  loses ${lossText(loss)}`]
  if (units.length === 0) return [title, '  stops no unit']
  const copyTime = `about ${durationText(Math.max(1000, (bytes / bytesPerSecond) * 1000))} at 100 MB/s`
  const time = usesSnapshot || bytes === 0 ? 'one restart' : `a restart and the copy (${copyTime})`
  return [title, `  stops ${listNames(units)} for ${time}`]
}

const bytesText = (bytes: number, total = 0): string =>
  `${sizeText(bytes)}${total < bytes ? '' : ` of ${sizeText(total)}`}`

/** Such as `copying, 12.0 MiB of 1.2 GiB`. */
export const phaseText = ({ phase, bytes, totalBytes, error }: VolumeOperationRow): string =>
  `${phase}${error ? `: ${error.message}` : bytes === 0 ? '' : `, ${bytesText(bytes, totalBytes)}`}`

export const isRunning = ({ phase }: VolumeOperationRow): boolean =>
  ['preparing', 'stopping', 'copying', 'installing'].includes(phase)

/** Shows how much of an archive has passed. */
export async function* withProgress(
  { environment, json }: GlobalArguments,
  chunks: AsyncIterable<Uint8Array>,
  totalBytes?: number,
): AsyncGenerator<Uint8Array> {
  const line = new ProgressLine(environment)
  let [bytes, shownMs] = [0, environment.monotonicMs()]
  try {
    for await (const chunk of chunks) {
      yield chunk
      bytes += chunk.length
      if (json || environment.monotonicMs() < shownMs + pollMs) continue
      shownMs = environment.monotonicMs()
      line.show(`transferring, ${bytesText(bytes, totalBytes)}`)
    }
  } finally {
    line.clear()
  }
}

/** Resolves when the operation has made its change, or has failed. */
export async function follow(args: VolumeArguments, id: string): Promise<VolumeOperationRow> {
  const { environment, volume, json } = args
  const line = new ProgressLine(environment)
  try {
    for (; ; await environment.sleep(pollMs)) {
      if (environment.signal.aborted) throw new JangadaError('JGD_UNREACHABLE', 'interrupted')
      const operation = await openNode(args).getVolumeOperation(volume, id)
      if (!isRunning(operation)) return operation
      if (!json) line.show(phaseText(operation))
    }
  } finally {
    line.clear()
  }
}

export interface Begun {
  readonly id: string
  readonly plan: VolumePlan
}

/** Asks first if a failover loses data, or if an export stops units. */
export async function begin(args: VolumeArguments, query: OperationQuery): Promise<Begun> {
  const { environment, volume, json } = args
  const plan = await openNode(args).planVolumeOperation(volume, query)
  if (!json) environment.printLines(planLines(plan))
  if (plan.kind === 'failover' || (plan.kind === 'export' && plan.units.length > 0))
    await confirm(args)
  return { plan, id: (await openNode(args).beginVolumeOperation(volume, query)).id }
}

/** Resolves with whether all the units run again. */
export async function awaitUnits(
  args: GlobalArguments,
  units: readonly string[],
): Promise<boolean> {
  if (units.length === 0) return true
  const limits = { block: true, timeout: waitOptions.timeout.default, 'block-attempts': undefined }
  const result = await waitForUnits({ ...args, ...limits }, openNode(args), {
    units: units.map((name) => ({ name, isGlobal: false, desired: 'launched' })),
    checkOutcome: launchOutcome([]),
  })
  return result === 'succeeded'
}

/** Waits for the operation and its units. Rejects with the operation's error. Sets the exit code if a unit does not start. */
export async function finish(args: VolumeArguments, { id, plan: { units } }: Begun) {
  const { environment, json } = args
  const operation = await follow(args, id)
  const { kind, error, loss, stoppedMs = 0, resumedMs = 0 } = operation
  if (error !== undefined) {
    const message = `the ${kind} has failed, and has changed nothing: ${error.message}`
    throw JangadaError.fromBody({ ...error, code: error.code as ErrorCode, message })
  }
  const sinceMs = environment.monotonicMs()
  const say = (text: string): void => (json ? undefined : environment.printLines([text]))
  if (loss !== undefined) say(`The failover has lost ${lossText(loss)}`)
  const areRunning = await awaitUnits(args, units)
  const downMs = Math.round(resumedMs - stoppedMs + environment.monotonicMs() - sinceMs)
  if (!areRunning) args.setExitCode(1)
  if (!areRunning || units.length === 0) return operation
  const since = kind === 'failover' ? ' since the failover began' : ''
  say(`${listNames(units)} stood still for ${(downMs / 1000).toFixed(1)} s${since}`)
  return { ...operation, downMs }
}

export function printResult(args: GlobalArguments, operation: VolumeOperationRow, text: string) {
  if (args.json) printJson(args.environment, operation)
  else args.environment.printLines([text])
}
