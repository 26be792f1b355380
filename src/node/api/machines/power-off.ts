/** Switches machines off: sets `power` in a machine's record. The leader's power controller does the rest. */
import * as Type from 'typebox'
import { describeError, JangadaError } from '../../../base/errors.ts'
import { machineId } from '../../../base/ids.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import {
  type PowerFacts,
  whyClusterNeedsMachine,
  whyShutdownIsUnsafe,
} from '../../../core/power/stays-on.ts'
import { machines } from '../../../core/records/keyspace.ts'
import type { PowerRecord } from '../../../core/records/schemas/power.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { PowerFactsReader } from '../../leader/power/facts.ts'
import { bmcOf, readBmcs } from '../../power/bmcs.ts'
import { findWakeObstacle } from '../../power/switch-on.ts'
import { type PowerOffResponse, powerOffResponseSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { type Caller, isAdministrator, type Route, route } from '../route.ts'
import { powerRow } from '../rows.ts'
import { requireSafeCut } from './bmcs.ts'
import { findMachine } from './find-machine.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

const powerOffSchema = Type.Object({
  force: Type.Optional(
    Type.Boolean({
      description:
        'Switch the machine off even if it might not wake again, other machines need ' +
        'it in order to boot or wake, or its volumes are only in memory.',
    }),
  ),
})

export const powerOffRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/machines/:id/power-off',
    access: 'admin',
    schema: {
      operationId: 'powerOffMachine',
      summary: 'Drains a machine and switches it off, or marks a lost machine as off',
      body: powerOffSchema,
      responses: { 200: powerOffResponseSchema },
    },
    handler: ({ params: { id }, body: { force = false } }) =>
      commitAndAwaitApplied(context.store, () => decidePowerOff(context, id, force)),
  }),
]

async function decidePowerOff(
  context: ApiContext,
  text: string,
  force: boolean,
): Promise<Decision<PowerOffResponse>> {
  const store = timeSlicedReader(context)
  const all = (await listRecords(store, machines, 'linearizable')).map(({ value }) => value)
  const { id } = findMachine({ machines: new Map(all.map((each) => [each.id, each])) }, text)
  const stored = await readMachine(context, id)
  const machine = stored.value
  const { name, status, bootId } = machine
  const respondWith = (power: PowerRecord) => ({
    machine: id,
    name,
    power: powerRow(machine, power),
  })
  if (machine.power?.state === 'waking') {
    throw new JangadaError('JGD_CONFLICT', `${name} is being woken`, {
      hint: 'try again when it is ready',
    })
  }
  if (machine.power !== undefined)
    return { value: respondWith(machine.power), compare: [], then: [] }
  const facts = await new PowerFactsReader(store).readWithVolumes(machine)
  const proof = await preparePowerOff(context, facts, all, force)
  const request = { cause: 'operator', sinceMs: context.clock.wallMs() } as const
  const power: PowerRecord =
    status === 'ready' ? { ...request, state: 'draining', bootId } : { ...request, state: 'off' }
  const message =
    status === 'ready'
      ? `${name} is being switched off: its units move to other machines`
      : `${name} was lost, and is declared off: it is woken when units wait for it`
  return {
    value: respondWith(power),
    compare: [unchanged(stored.key, stored)],
    then: [
      machines.put({ ...machine, ...proof, power }, id),
      putEvent(context, { kind: 'machine.power-off', severity: 'info', message, machine: id }),
    ],
  }
}

/**
 * Resolves with `seenOff` if a verified BMC has cut the power, because the leader does not ask about a machine that is
 * declared off. Throws JGD_CONFLICT, JGD_MACHINE_UNREACHABLE or a `BmcErrorCode`.
 */
async function preparePowerOff(
  context: ApiContext,
  facts: PowerFacts,
  all: readonly MachineRecord[],
  force: boolean,
): Promise<Pick<MachineRecord, 'seenOff'>> {
  const { id, name, status } = facts.machine
  const refusal = (why: string, hint: string): JangadaError =>
    new JangadaError('JGD_CONFLICT', `cannot switch ${name} off: ${why}`, { hint })
  const need = whyClusterNeedsMachine(facts)
  if (need !== undefined) throw refusal(need.text, need.hint)
  const bmcs = await readBmcs(timeSlicedReader(context))
  if (status !== 'ready') {
    // A lost machine may hang. It could not be woken unless its power is cut.
    const bmc = bmcOf(bmcs, id)
    if (bmc === undefined) return {}
    if (!force) await requireSafeCut(context, facts.machine)
    await context.askBmc(bmc, 'off')
    return bmc.isVerified ? { seenOff: true } : {}
  }
  // Ask the machine to enable Wake-on-LAN where possible, even with `force`. Fail if the machine does not answer,
  // because it would not receive the shutdown command either.
  const report = await context.preparePowerOff(machineId(id)).catch((error: unknown) => {
    const message = `cannot ask ${name} to switch off: ${describeError(error)}`
    const hint = 'check in "jangada machines --full" that it is ready and runs this release'
    throw new JangadaError('JGD_MACHINE_UNREACHABLE', message, { hint, cause: error })
  })
  const why = force
    ? undefined
    : (whyShutdownIsUnsafe(facts) ??
      (await findWakeObstacle({ ...context, bmcs }, facts.machine, report, async () => all)))
  if (why === undefined) return {}
  const command = `jangada machine power off ${shellSafeMachineName(facts.machine)} --force`
  throw refusal(why, `correct this, or switch it off anyway: ${command}`)
}

/**
 * Cancels a power-off, so that the machine takes units again. Throws JGD_CONFLICT if the shutdown has begun, and
 * JGD_FORBIDDEN if an operator requested the power-off and the caller is not an administrator.
 */
export const cancelPowerOff = (context: ApiContext, caller: Caller, id: string): Promise<void> =>
  commitAndAwaitApplied(context.store, async () => {
    const stored = await readMachine(context, id)
    const { power, ...machine } = stored.value
    if (power === undefined) return { value: undefined, compare: [], then: [] }
    if (power.cause === 'operator' && !isAdministrator(caller)) {
      const message = `an administrator is switching ${machine.name} off, and you may not cancel that`
      throw new JangadaError('JGD_FORBIDDEN', message, { hint: 'use a token with the scope admin' })
    }
    if (power.state !== 'draining') {
      throw new JangadaError('JGD_CONFLICT', `${machine.name} is already shutting down`, {
        hint: 'try again when "jangada machines" shows it as off',
      })
    }
    const message = `${machine.name} stays on: an operator has cancelled its power-off`
    const event = { kind: 'machine.stays-on', severity: 'info', message, machine: id } as const
    return {
      value: undefined,
      compare: [unchanged(stored.key, stored)],
      then: [machines.put(machine, id), putEvent(context, event)],
    }
  })

async function readMachine({ store }: ApiContext, id: string): Promise<Stored<MachineRecord>> {
  const stored = await readRecord(store, machines, id)
  // The record was read a moment ago, and machine records are never deleted.
  if (stored === undefined) throw new Error(`the record of machine ${id} no longer exists`)
  return stored
}
