/** Switches machines on by Wake-on-LAN. */
import { JangadaError } from '../../../base/errors.ts'
import { machineId } from '../../../base/ids.ts'
import { parseMac } from '../../../core/netboot/hardware.ts'
import { nearestFirst } from '../../../core/netboot/wake.ts'
import { admissions, bindingsByMachine, machines } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas.ts'
import { slicedReader } from '../../cluster-state/cluster-records.ts'
import { reportAction } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type PowerOnAnswer, powerOnAnswerSchema } from '../answers.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'
import { askMachines } from './ask-machines.ts'
import { findByIdOrName } from './find-machine.ts'

export const powerRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/machines/:id/power-on',
    access: 'deploy',
    schema: {
      operationId: 'powerOnMachine',
      summary: 'Switches a machine on by Wake-on-LAN, from a node on its link',
      responses: { 200: powerOnAnswerSchema },
    },
    handler: ({ params: { id } }) => powerOn(context, id),
  }),
]

interface Target {
  readonly machine: string | null
  readonly name: string
  readonly macs: readonly string[]
  readonly addresses: readonly string[]
  readonly isReady: boolean
}

async function powerOn(context: ApiContext, text: string): Promise<PowerOnAnswer> {
  const { clock, wakeFrom } = context
  const records = await listRecords(slicedReader(context), machines, 'local')
  const all = records.map(({ value }) => value)
  const { macs, addresses, ...target } = await findTarget(context, all, text)
  const answer = { ...target, sentMs: clock.wallMs() }
  if (target.isReady) return { ...answer, sender: null, links: [] }
  const request = { macs: [...macs], addresses: [...addresses] }
  const nodes = nearestFirst(
    all.filter(({ status }) => status === 'ready'),
    addresses,
  )
  // The records do not contain all addresses of a node. So if the nearest node is not on the link, any other node may be.
  for (const receivers of [nodes.slice(0, 1), nodes.slice(1)]) {
    const answers = await askMachines(context, receivers, (id) => wakeFrom(id, request))
    for (const { machine, answer: links = [] } of answers) {
      if (links.length === 0) continue
      const message = `${target.name} was asked to switch on: ${machine.name} sent it a Wake-on-LAN packet`
      // Operators also switch machines on to regain the quorum, so the answer does not wait for the event.
      void reportAction(context, {
        kind: 'machine.power-on',
        severity: 'info',
        message,
        machine: target.machine ?? '',
      })
      return { ...answer, sender: machine.name, links }
    }
  }
  throw new JangadaError(
    'JGD_CONFLICT',
    `no ready node is on the link of ${target.name} (${addresses.join(', ')})`,
    {
      hint: 'switch the machine on by hand; Wake-on-LAN needs a node on the same link, because routers do not forward it',
    },
  )
}

/** Finds a machine by MAC address, id or name, even if it has never joined. Throws JGD_NOT_FOUND. */
async function findTarget(
  context: ApiContext,
  all: readonly MachineRecord[],
  text: string,
): Promise<Target> {
  const machinesById = new Map(all.map((record) => [record.id, record]))
  const admitted = (await listRecords(slicedReader(context), admissions, 'local')).map(
    ({ value }) => value,
  )
  const mac = parseMac(text)
  if (mac !== undefined && !admitted.some(({ macs }) => macs.includes(mac))) {
    const addresses = await boundAddresses(context, [mac])
    if (addresses.length === 0) throw unknownMachineError(text)
    return { machine: null, name: mac, macs: [mac], addresses, isReady: false }
  }
  const found =
    admitted.find(({ macs }) => mac !== undefined && macs.includes(mac)) ??
    findByIdOrName(
      admitted,
      text,
      ({ machineId: id, name }) => ({ id, name: machinesById.get(id)?.name ?? name }),
      { noMatch: `the cluster knows no machine ${text}`, hint: knownMachines },
    )
  const record = machinesById.get(machineId(found.machineId))
  const bound = await boundAddresses(context, found.macs)
  return {
    machine: found.machineId,
    name: record?.name ?? found.name,
    macs: found.macs,
    addresses: [...new Set([...bound, record?.address ?? found.address])],
    isReady: record?.status === 'ready',
  }
}

const knownMachines = 'see "jangada machines" and "jangada boots"'

const unknownMachineError = (text: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the cluster knows no machine ${text}`, { hint: knownMachines })

/** The addresses that boot nodes have given to these network cards. They reveal which link the machine is on. */
async function boundAddresses(
  { store }: ApiContext,
  macs: readonly string[],
): Promise<readonly string[]> {
  const found = await Promise.all(
    macs.map((mac) => listRecords(store, bindingsByMachine, 'local', { under: [mac] })),
  )
  return found.flat().map(({ value }) => value.address)
}
