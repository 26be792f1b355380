import { JangadaError } from '../../../base/errors.ts'
import type {
  MachineConditionRow,
  MachineDetails,
  PendingMachine,
  UnregisteredMachine,
} from '../../../node/api/response-schemas.ts'
import type { Colour } from '../colour.ts'
import { defineCommand } from '../command.ts'
import { agoText, idText, metadataText, sizeText } from '../format.ts'
import { machineEncryptionText } from '../network/encryption.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { type Column, formatColumns, printJson, printTable, printList } from '../output.ts'
import { machinePositional } from './machine-positional.ts'

const columns: readonly Column<MachineDetails>[] = [
  { name: 'machine', cell: ({ id }, full) => idText(id, full), machineId: ({ id }) => id },
  { name: 'ip', cell: ({ address }) => address },
  { name: 'metadata', cell: ({ metadata }) => metadataText(metadata) },
  { name: 'name', cell: ({ name }) => name },
  {
    name: 'status',
    cell: statusText,
    colour: statusColour,
  },
  { name: 'role', isExtra: true, cell: ({ role }) => role },
  { name: 'units', isExtra: true, cell: ({ units }) => String(units) },
  {
    name: 'cpus',
    isExtra: true,
    cell: ({ reserved, capacity }) => `${cpusText(reserved.cpus)}/${cpusText(capacity.cpus)}`,
  },
  {
    name: 'memory',
    isExtra: true,
    cell: ({ reserved, capacity }) =>
      `${sizeText(reserved.memoryBytes)}/${sizeText(capacity.memoryBytes)}`,
  },
  { name: 'architecture', isExtra: true, cell: ({ architecture }) => architecture },
  { name: 'disk', isExtra: true, cell: ({ disks }) => disksText(disks) },
  { name: 'overlay', isExtra: true, cell: machineEncryptionText },
  { name: 'version', isExtra: true, cell: ({ version }) => version },
]

const pendingColumns = (nowMs: number): readonly Column<PendingMachine>[] => [
  // A short id could also be that of an admitted machine, or of a machine that asks before the operator has typed it.
  { name: 'machine', cell: ({ id }) => id },
  { name: 'ip', cell: ({ address }) => address },
  { name: 'name', cell: ({ name }) => name },
  { name: 'mac', cell: ({ macs }) => macs.join(',') },
  { name: 'requested', cell: ({ requestedMs }) => agoText(requestedMs, nowMs) },
  { name: 'disk', cell: ({ disks }) => disksText(disks) },
  { name: 'key', cell: ({ keyHash }, full) => (full ? keyHash : keyHash.slice(0, 16)) },
  { name: 'role', cell: ({ mayVote }) => (mayVote ? 'voter' : 'worker') },
  { name: 'profile', isExtra: true, cell: ({ profile }) => profile },
  { name: 'uuid', isExtra: true, cell: ({ uuid }) => uuid },
  {
    name: 'note',
    isExtra: true,
    cell: ({ isReplacement }) => (isReplacement ? 'known machine with a new key' : 'new machine'),
  },
]

/**
 * A machine that is admitted without `--disk` has to reboot before it can use its disk, so the list names the option.
 * But a known machine may have its data on a late or damaged disk, which it never uses again after `--disk`.
 */
function admissionAdvice(pending: readonly PendingMachine[]): string[] {
  const [first, second] = pending
  if (first === undefined) return []
  const command = `jangada machine admit ${second === undefined ? first.id : 'MACHINE'}`
  const hasEmptyDisk = pending.some(({ disks }) => disks.some(({ status }) => status === 'empty'))
  const mayHaveData = pending.some(
    ({ isReplacement, disks }) => isReplacement || disks.some(({ isOwn }) => isOwn === true),
  )
  return [
    `next: compare the key with the machine's console, then run: ${command}`,
    ...(hasEmptyDisk && !mayHaveData
      ? [`or, to let it use its empty disk and vote: ${command} --disk`]
      : []),
  ]
}

function printUnregistered(
  environment: CommandEnvironment,
  all: readonly UnregisteredMachine[],
): void {
  if (all.length === 0) return
  environment.stderr(['admitted, but not in "jangada machines":'])
  const rows = all.map(({ id, address, name, mayVote }) => [
    id,
    address || '-',
    name,
    mayVote ? 'voter' : 'worker',
  ])
  environment.printLines(formatColumns(rows))
  environment.stderr(['next: start its node, or revoke its key: jangada machine rm MACHINE'])
}

function statusText({ status, drain, power, conditions, isRebooting }: MachineDetails): string {
  if (isRebooting) return 'rebooting'
  const powerText = status === 'off' ? 'waking' : 'switching off'
  return [
    status,
    ...(power === undefined || power.state === 'off' ? [] : [powerText]),
    ...(drain === null ? [] : ['draining']),
    ...conditions.map(conditionText),
  ].join(', ')
}

function statusColour({
  status,
  drain,
  conditions,
  isRebooting,
}: MachineDetails): Colour | undefined {
  if (status === 'lost') return isRebooting ? 'yellow' : 'red'
  if (status === 'off') return undefined
  return status === 'ready' && drain === null && conditions.length === 0 ? undefined : 'yellow'
}

/** `sda (8.0 GiB, empty)` */
const disksText = (disks: MachineDetails['disks']): string =>
  disks
    .map(({ name, bytes, status, reason, diskId }) => {
      const details = [sizeText(bytes), reason || status, ...(diskId ? [diskId.slice(0, 8)] : [])]
      return `${name} (${details.join(', ')})`
    })
    .join(', ')

/** A condition in the format of `kubectl`: `EngineReady=false`. */
const conditionText = ({ type, status }: MachineConditionRow): string => `${type}=${status}`

const cpusText = (cpus: number): string => String(Number(cpus.toFixed(2)))

export const machines = defineCommand({
  command: 'ls',
  describe: 'List machines',
  builder: (yargs) =>
    yargs
      .options({
        ...tableOptions,
        pending: {
          type: 'boolean',
          describe: 'List the machines that wait for admission, or have not registered since',
        },
      })
      .example([
        ['$0 machines --full', 'All columns'],
        ['$0 machines --pending', ''],
      ])
      .epilogue(
        "CPUS and MEMORY show the reserved amount and the machine's capacity. ROLE is the " +
          'role that a pending machine would get from "jangada machine admit" without options. ' +
          'Before you admit it, compare its key with the key on its console.',
      ),
  handler: async (args) => {
    const { environment, pending, json } = args
    const node = openNode(args)
    if (pending) {
      const response = await node.listPendingMachines()
      if (json) printJson(environment, response)
      else {
        printUnregistered(environment, response.unregistered)
        const table = pendingColumns(environment.wallMs())
        printTable(
          args,
          table,
          response.machines,
          'no machine waits for admission\nnext: jangada boots shows machines that boot',
        )
        environment.stderr(admissionAdvice(response.machines))
      }
      return
    }
    const response = await node.listMachines()
    printList(args, response, columns, response.machines)
  },
})

export const show = defineCommand({
  command: 'show <machine>',
  describe: 'Show a machine and its problems',
  builder: (yargs) =>
    yargs.positional('machine', machinePositional).example('$0 machine show n2', ''),
  handler: async (args) => {
    const { environment, json } = args
    const response = await openNode(args).listMachines()
    const [machine, other] = response.machines.filter(
      ({ id, name }) => name === args.machine || id.startsWith(args.machine),
    )
    if (machine === undefined || other !== undefined) {
      const problem = other === undefined ? 'no machine' : 'more than one machine'
      const code = other === undefined ? 'JGD_NOT_FOUND' : 'JGD_CONFLICT'
      throw new JangadaError(code, `${problem} matches ${args.machine}`, {
        hint: 'jangada machines --full',
      })
    }
    if (json) return printJson(environment, machine)
    environment.printLines(
      formatColumns([
        ...columns.map(({ name, cell }) => [`${name}:`, cell(machine, true) || '-']),
        ...machine.conditions.map((each) => [`${conditionText(each)}:`, each.message]),
      ]),
    )
  },
})
