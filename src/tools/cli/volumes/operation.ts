/** The steps of a command that changes volumes: say what will happen, begin, show the progress, and wait for the units. */
import { JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import { describeLoss } from '../../../base/units/volume-policy.ts'
import type {
  OperationQuery,
  VolumeOperationRow,
  VolumePlan,
} from '../../../node/api/volumes/response-schemas.ts'
import { confirm } from '../cluster/prompt.ts'
import type { GlobalArguments } from '../command.ts'
import { durationText, sizeText } from '../format.ts'
import { followWork } from '../jobs/progress.ts'
import { openNode } from '../node-client.ts'
import { waitOptions } from '../unit-changes/options.ts'
import { launchOutcome } from '../unit-changes/outcomes.ts'
import { waitForUnits } from '../unit-changes/wait-for-units.ts'
import { bytesText } from '../transfer-progress.ts'

/** Estimates assume the speed of a 1 Gbit/s network. */
export const copyBytesPerMs = 100_000

export type VolumeArguments = GlobalArguments & {
  readonly volume: string
  readonly yes?: boolean | undefined
}

export const volumesText = (names: readonly string[]): string =>
  `${names.length === 1 ? 'volume' : 'volumes'} ${listNames(names)}`

const placeOf = ({ from, to }: VolumePlan): string =>
  from === to ? `on ${to}` : `from ${from} to ${to}`

export function planLines(plan: VolumePlan, place = placeOf(plan)): string[] {
  const { kind, bytes, usesSnapshot, units, loss } = plan
  const size = kind === 'move' || kind === 'export' ? `: ${sizeText(bytes)}` : ''
  const title = `The ${kind} of ${volumesText(plan.volumes)} ${place}${size}`
  if (loss !== undefined) return [title, `  loses ${describeLoss(loss)}`]
  if (units.length === 0) return [title, '  stops no unit']
  const copyTime = `about ${durationText(Math.max(1000, bytes / copyBytesPerMs))} at 100 MB/s`
  const time = usesSnapshot || bytes === 0 ? 'one restart' : `a restart and the copy (${copyTime})`
  return [title, `  stops ${listNames(units)} for ${time}`]
}

/** Such as `copying, 12.0 MiB of 1.2 GiB`. */
export const phaseText = ({ phase, bytes, totalBytes, error }: VolumeOperationRow): string =>
  `${phase}${error ? `: ${error.message}` : bytes === 0 ? '' : `, ${bytesText(bytes, totalBytes)}`}`

export const isRunning = ({ phase }: VolumeOperationRow): boolean =>
  ['preparing', 'stopping', 'copying', 'installing'].includes(phase)

/** Resolves when the operation has made its change, or has failed. */
export const follow = (args: VolumeArguments, id: string): Promise<VolumeOperationRow> =>
  followWork(
    args,
    () => openNode(args).getVolumeOperation(args.volume, id),
    (operation) => (isRunning(operation) ? phaseText(operation) : undefined),
  )

type Begun = Pick<VolumeOperationRow, 'id'> & Pick<VolumePlan, 'units'>

/** Asks first if a failover loses data, or if an export stops units. */
export async function begin(args: VolumeArguments, query: OperationQuery): Promise<Begun> {
  const { environment, volume, json } = args
  const node = openNode(args)
  const plan = await node.planVolumeOperation(volume, query)
  if (!json) environment.printLines(planLines(plan))
  if (plan.kind === 'failover' || (plan.kind === 'export' && plan.units.length > 0))
    await confirm(args)
  return { units: plan.units, id: (await node.beginVolumeOperation(volume, query)).id }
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
export async function finish(args: VolumeArguments, { id, units }: Begun) {
  const { environment, json } = args
  const operation = await follow(args, id)
  const { kind, error, loss, stoppedMs = 0, resumedMs = 0 } = operation
  if (error !== undefined) {
    const message = `the ${kind} has failed, and has changed nothing: ${error.message}`
    throw JangadaError.fromBody({ ...error, message })
  }
  const sinceMs = environment.monotonicMs()
  const say = (text: string): void => (json ? undefined : environment.printLines([text]))
  if (loss !== undefined) say(`The failover has lost ${describeLoss(loss)}`)
  const areRunning = await awaitUnits(args, units)
  const downMs = Math.round(resumedMs - stoppedMs + environment.monotonicMs() - sinceMs)
  if (!areRunning) args.setExitCode(1)
  if (!areRunning || units.length === 0) return operation
  const since = kind === 'failover' ? ' since the failover began' : ''
  say(`${listNames(units)} stood still for ${(downMs / 1000).toFixed(1)} s${since}`)
  return { ...operation, downMs }
}
