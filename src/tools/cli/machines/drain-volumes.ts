/** The part of `drain` and `leave` that concerns volumes: the leader moves them, and the command reports on that. */
import { isJangadaError } from '../../../base/errors.ts'
import type { VolumeRow } from '../../../node/api/response-schemas.ts'
import { confirm } from '../cluster/prompt.ts'
import type { GlobalArguments } from '../command.ts'
import { openNode } from '../node-client.ts'
import { yesOption } from '../options.ts'
import { planLines } from '../volumes/operation.ts'

export const drainVolumeOptions = {
  'keep-volumes': {
    type: 'boolean',
    describe: 'Leave the volumes on the machine; their units then stay too, or wait',
  },
  ...yesOption,
} as const

/** The volumes with data that a drain takes along. `machine` is a name, an id, or the beginning of an id. */
export async function volumesOn(args: GlobalArguments, machine: string): Promise<VolumeRow[]> {
  const { volumes } = await openNode(args).listVolumes()
  return volumes.filter(
    (each) =>
      (each.machineName === machine || (machine.length >= 4 && each.machine.startsWith(machine))) &&
      each.driver !== 'host-path' &&
      !['missing', 'left'].includes(each.status),
  )
}

/** Says what the moves will cost, and asks. Resolves with the units that they stop. */
export async function announceMoves(args: GlobalArguments, machine: string): Promise<string[]> {
  const planned = new Set<string>()
  const units: string[] = []
  for (const { name } of await volumesOn(args, machine)) {
    if (planned.has(name)) continue
    // `waitForDrain` reports why a volume cannot move. That may change during the drain.
    const plan = await openNode(args)
      .planVolumeOperation(name, { kind: 'move' })
      .catch((error: unknown) => {
        if (!isJangadaError(error) || error.code === 'JGD_UNREACHABLE') throw error
      })
    if (plan === undefined) continue
    for (const volume of plan.volumes) planned.add(volume)
    units.push(...plan.units)
    // The leader chooses the destination only when the volume has its turn, and other units have moved.
    if (!args.json) args.environment.printLines(planLines(plan, `from ${plan.from}`))
  }
  if (planned.size > 0) await confirm(args)
  return units
}

/** Undefined if the volume is moving, or waits for its turn. */
export function whyVolumeStays({ name, status, operation }: VolumeRow): string | undefined {
  if (status === 'unwritable') return `volume ${name} cannot move: its pool cannot be written`
  if (status !== 'ready') return `volume ${name} cannot move: its machine is ${status}`
  if (operation?.kind !== 'move' || !operation.isAutomatic) return undefined
  const { error, from, to } = operation
  if (error === undefined) return undefined
  // The leader has found no destination, and its refusal is a whole sentence.
  if (error.code === 'JGD_VOLUME_TIED' && from === to) return error.message
  if (operation.stoppedMs === undefined) return `volume ${name} cannot move: ${error.message}`
  // The cause may be gone, because the leader waits long before it stops the units again.
  return `the last move of volume ${name} has failed: ${error.message}. The next one begins within ten minutes, or with: jangada volume move ${name}`
}
