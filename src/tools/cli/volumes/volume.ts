/** The group `volume`, and the commands that list and forget volumes. */
import { listNames } from '../../../base/text/text.ts'
import type { VolumeRow, VolumesResponse } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText, durationText, sizeText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, text } from '../options.ts'
import { type Column, printJson, printResult, printTable } from '../output.ts'
import { cancel, exportVolume, failover, importVolume, move, volumePositional } from './changes.ts'
import { phaseText, volumesText } from './operation.ts'

/** Such as `n2 (4s old), n3 (none yet)`. */
const copiesText = ({ copies }: VolumeRow): string =>
  (copies?.standbys ?? [])
    .map(({ machineName, ageMs, isReady }) => {
      const age = ageMs === undefined ? 'none yet' : `${durationText(ageMs)} old`
      return `${machineName} (${age}${isReady ? '' : ', not ready'})`
    })
    .join(', ')

function policyText({ copies }: VolumeRow): string {
  if (copies === undefined) return ''
  const { copies: count, intervalMs, failover: rule } = copies.policy
  const automatic =
    rule &&
    `, failover after ${durationText(rule.afterMs)}, max loss ${durationText(rule.maxLossMs)}`
  return count === 1
    ? 'in the pool'
    : `${count} copies, every ${durationText(intervalMs)}${automatic ?? ''}`
}

const asideTexts = {
  operation: 'by a move, an import or a restore',
  takeover: 'after another machine took over: any lost writes are here',
  forgotten: 'when the cluster no longer used it',
  newer: 'after the restore of an older snapshot: it may be newer than the volume',
} as const

function notesOf({ volumes, stores }: VolumesResponse, nowMs: number): string[] {
  const onVolumes = volumes.flatMap(({ name, copies, operation }) =>
    [
      operation &&
        `${operation.kind === 'pool' ? 'move into the pool' : operation.kind}: ${phaseText(operation)}`,
      copies?.shortage && `too few copies: ${copies.shortage}`,
      ...(copies?.standbys ?? []).map(
        ({ machineName, error }) => error && `copy to ${machineName}: ${error}`,
      ),
    ].flatMap((note) => (note ? `${name}: ${note}` : [])),
  )
  const onMachines = stores.flatMap(({ machineName, pool, poolProblem, aside }) =>
    [
      pool && `pool: ${sizeText(pool.usedBytes)} used, ${sizeText(pool.freeBytes)} free`,
      poolProblem && `pool: ${poolProblem}`,
      ...aside.map(
        ({ path, volumes: names, sinceMs, cause }) =>
          `old data of ${volumesText(names)} is in ${path} (set aside ${agoText(sinceMs, nowMs)} ${asideTexts[cause]})`,
      ),
    ].flatMap((note) => (note ? `${machineName}: ${note}` : [])),
  )
  return [...onVolumes, ...onMachines]
}

function forgottenLines({ name, copies }: VolumeRow): string[] {
  const others = copies?.volumes.filter((each) => each !== name) ?? []
  const standbys = copies?.standbys.map(({ machineName }) => machineName) ?? []
  return [
    `Volume ${name} forgotten`,
    ...(standbys.length === 0 ? [] : [`The copies on ${listNames(standbys)} are set aside`]),
    ...(others.length === 0
      ? []
      : [`The copies of ${volumesText(others)} begin anew, after a stop of their units`]),
  ]
}

const columns = (nowMs: number): readonly Column<VolumeRow>[] => [
  { name: 'volume', cell: ({ name }) => name },
  { name: 'machine', cell: ({ machine, machineName }) => machineName ?? machine },
  { name: 'status', cell: ({ status }) => status },
  { name: 'driver', cell: ({ driver }) => driver },
  { name: 'copies', cell: copiesText },
  { name: 'units', cell: ({ units }) => units.join(' ') },
  { name: 'since', cell: ({ sinceMs }) => agoText(sinceMs, nowMs) },
  { name: 'policy', isExtra: true, cell: policyText },
]

const forget = defineCommand({
  command: 'forget <volume>',
  describe: 'Forget a volume, so that its units may run elsewhere',
  builder: (yargs) =>
    yargs
      .positional('volume', volumePositional)
      .options({
        machine: text('Id or name of its machine, if several machines have it'),
        force: { type: 'boolean', describe: 'Forget it even if a failover to a copy is possible' },
      })
      .example('$0 volume forget data', '')
      .epilogue(
        'Use this if a volume is missing, or if its machine does not come back. Units that use the volume may then ' +
          'start with an empty one, on any machine. The data is not deleted, but ten seconds later Docker lets you ' +
          'remove or prune it.',
      ),
  handler: async (args) => {
    const { volume, machine, force } = args
    const response = await openNode(args).forgetVolume(volume, { machine, force })
    printResult(args, response, response.volumes.flatMap(forgottenLines))
  },
})

const ls = defineCommand({
  command: 'ls',
  describe: 'List named volumes with their machines and copies',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .epilogue(
        'A unit that uses a volume runs only on the machine that has the volume. While that machine is ' +
          'lost, the unit waits. UNIT:paths stands for the writable host paths of a unit. Network volumes (NFS) belong to no machine and are not listed.',
      ),
  handler: async (args) => {
    const node = openNode(args)
    const response = await node.listVolumes()
    if (args.json) return printJson(args.environment, response)
    printTable(args, columns(args.environment.wallMs()), response.volumes, 'no named volumes')
    const notes =
      args.legend && args.fields === undefined ? notesOf(response, args.environment.wallMs()) : []
    if (notes.length > 0) args.environment.printLines(['', ...notes])
  },
})

export const volume = defineGroup('volume', 'List, move and copy named volumes', [
  ls,
  move,
  exportVolume,
  importVolume,
  failover,
  cancel,
  forget,
])
