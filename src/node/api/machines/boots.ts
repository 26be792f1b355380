/** The network boots of all machines, as reported by the boot nodes. */
import * as Type from 'typebox'
import type { MachineId } from '../../../base/ids.ts'
import {
  type Boot,
  bootFromAdmission,
  currentStage,
  mergeBoots,
  sinceMsOf,
  stageText,
  withRecordedStages,
} from '../../../core/netboot/boots/boot.ts'
import { findProblem } from '../../../core/netboot/boots/problems.ts'
import { parseMac } from '../../../core/netboot/hardware.ts'
import { admissions, machines } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../../core/records/schemas/trust.ts'
import { admissionsByMac, isApproved, awaitsOperator } from '../../../core/trust/admission.ts'
import { waitAtMost } from '../../../ports/clock.ts'
import { bootsCall, type BootsOfNode } from '../../boot/boots-call.ts'
import { askMachines } from '../../cluster-state/ask-machines.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type BootRow, type BootsResponse, bootsResponseSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { findByIdOrName, isNamedBy, namesOf } from './find-machine.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

/** How long a result is cached, so that many status readers cause only one request to each boot node. */
const cacheTtlMs = 1000

export const bootRoutes = (context: ApiContext): Route[] => {
  const source = new BootsSource(context, bootsCall.timeoutMs)
  return [
    route({
      method: 'GET',
      url: '/v1/boots',
      access: 'monitor',
      schema: {
        operationId: 'listBoots',
        summary: 'Lists network boots, with the reason for any that is stuck',
        querystring: Type.Object({
          machine: Type.Optional(
            Type.String({
              maxLength: 256,
              description: 'Only this machine: its name, id or MAC address.',
            }),
          ),
        }),
        responses: { 200: bootsResponseSchema },
      },
      handler: async ({ caller, query: { machine } }): Promise<BootsResponse> => {
        const records = await listRecords(timeSlicedReader(context), machines, 'local')
        const views = await source.read(records.map(({ value }) => value))
        const response = permissionsOf(caller).hasOnlyMonitorScope ? views.public : views.full
        if (machine === undefined) return response
        const known = await listRecords(timeSlicedReader(context), admissions, 'local')
        const admitted = known.map(({ value }) => value).filter(isApproved)
        const isAdmitted =
          records.some(({ value }) => value.status !== 'left' && value.name === machine) ||
          admitted.some((each) => hasNameOrMac(each, machine))
        const candidates = isAdmitted
          ? withoutPendingMachines(admitted, response.boots)
          : response.boots
        return { ...response, boots: [findBoot(candidates, machine, response.silentNodes)] }
      },
    }),
  ]
}

const hasNameOrMac = (admission: AdmissionRecord, text: string): boolean =>
  isNamedBy(namesOf(admission), text) || admission.macs.includes(parseMac(text) ?? '')

/**
 * Leaves out the boots of machines that wait for admission. A waiting machine can claim the name or MAC address of an
 * admitted machine.
 */
function withoutPendingMachines(
  admitted: readonly AdmissionRecord[],
  boots: readonly BootRow[],
): readonly BootRow[] {
  const ids = new Set(admitted.map(({ machineId }) => machineId))
  return boots.filter(({ machine }) => machine === null || ids.has(machine))
}

function findBoot(
  boots: readonly BootRow[],
  text: string,
  silentNodes: readonly string[],
): BootRow {
  const mac = parseMac(text)
  const byMac = boots.find((boot) => boot.mac === mac)
  if (byMac !== undefined) return byMac
  const silence = silentNodes.length === 0 ? '' : `no response from ${silentNodes.join(', ')}, and `
  return findByIdOrName(
    boots,
    text,
    ({ machine, name }) => ({ id: machine ?? '', name: name ?? '' }),
    {
      noMatch: `${silence}no boot node remembers a boot of ${text}`,
      hint: '"jangada boots" lists the machines by MAC address until they ask to join',
    },
  )
}

interface BootsViews {
  readonly full: BootsResponse
  /** For anonymous callers and the scope `monitor`. */
  readonly public: BootsResponse
}

export class BootsSource {
  readonly #context: ApiContext
  readonly #timeoutMs: number
  #last: { readonly atMs: number; readonly response: Promise<BootsViews> } | undefined

  /** A boot node that does not answer within `timeoutMs` is left out. */
  constructor(context: ApiContext, timeoutMs: number) {
    this.#timeoutMs = timeoutMs
    this.#context = context
  }

  /** Returns the cached result while it is fresh. */
  read(machineRecords: readonly MachineRecord[]): Promise<BootsViews> {
    const nowMs = this.#context.clock.monotonicMs()
    if (this.#last !== undefined && nowMs - this.#last.atMs < cacheTtlMs) return this.#last.response
    const response = this.#read(machineRecords)
    this.#last = { atMs: nowMs, response }
    // Do not reuse a failure.
    response.catch(() => (this.#last = undefined))
    return response
  }

  async #read(machineRecords: readonly MachineRecord[]): Promise<BootsViews> {
    const { clock, machineId } = this.#context
    // Skip restricted workers: they boot no other machines, and a forged response could mislead the operator.
    const bootNodes = machineRecords.filter(
      ({ id, status, roleCeiling, bootAddresses = [] }) =>
        status === 'ready' &&
        roleCeiling === 'voter' &&
        (id === machineId || bootAddresses.length > 0),
    )
    const responses = await askMachines(this.#context, bootNodes, (id) => this.#ask(id))
    const boots = responses.flatMap(({ response = [] }) => response)
    const admissionRecords =
      boots.length === 0 && bootNodes.every(({ bootAddresses = [] }) => bootAddresses.length === 0)
        ? []
        : (await listRecords(timeSlicedReader(this.#context), admissions, 'local')).map(
            ({ value }) => value,
          )
    const rows = bootRows(boots, admissionRecords, machineRecords, clock.wallMs())
    const silentNodes = responses.flatMap(({ machine, response }) => (response ? [] : machine.name))
    return {
      full: { boots: rows, silentNodes },
      public: { boots: withoutClaims(rows, admissionRecords), silentNodes },
    }
  }

  /** Undefined when the machine does not answer in time. */
  async #ask(machine: MachineId): Promise<readonly Boot[] | undefined> {
    const { clock, askMachine } = this.#context
    const askedMs = clock.wallMs()
    const response = await waitAtMost(clock, this.#timeoutMs, askMachine(machine, bootsCall, {}))
    return response && withLocalTimes(response, askedMs, clock.wallMs())
  }
}

/** A machine that is not admitted can claim any text as its name and address. Such text is not public. */
function withoutClaims(
  rows: readonly BootRow[],
  admissionRecords: readonly AdmissionRecord[],
): BootRow[] {
  const admitted = new Set<string | null>(
    admissionRecords.filter(isApproved).map(({ machineId }) => machineId),
  )
  return rows.map((row) =>
    admitted.has(row.machine) ? row : { ...row, name: null, address: null },
  )
}

/** Clock skew below this value does not matter, and cannot be distinguished from network latency. */
const clockSkewMsMin = 1000

/** Converts the times of the boots to this node's clock. The other node has read its clock between `askedMs` and `answeredMs`. */
function withLocalTimes(
  { wallMs, boots }: BootsOfNode,
  askedMs: number,
  answeredMs: number,
): readonly Boot[] {
  const nearestMs = Math.min(Math.max(wallMs, askedMs), answeredMs)
  // Rounded, so that the times stay the same from one response to the next.
  const aheadMs = Math.round((wallMs - nearestMs) / clockSkewMsMin) * clockSkewMsMin
  const shift = <T extends { readonly beganMs: number; readonly lastMs: number }>(stage: T): T => ({
    ...stage,
    beganMs: stage.beganMs - aheadMs,
    lastMs: stage.lastMs - aheadMs,
  })
  return boots.map(({ stages, earlierEnds, ...boot }) => ({
    ...boot,
    stages: stages.map(shift),
    earlierEnds: earlierEnds.map(shift),
  }))
}

/** Returns one row for each machine, even if it has booted from several network cards. The newest boot comes last. */
export function bootRows(
  boots: readonly Boot[],
  admissionRecords: readonly AdmissionRecord[],
  machineRecords: readonly MachineRecord[],
  nowMs: number,
): BootRow[] {
  const machinesById = new Map(machineRecords.map((record) => [record.id, record]))
  const admissionOf = admissionsByMac(admissionRecords)
  const bootsByMachine = Map.groupBy(boots, ({ mac }) => admissionOf.get(mac)?.machineId ?? mac)
  const waiting = admissionRecords.filter(
    (record) => awaitsOperator(record) && !bootsByMachine.has(record.machineId),
  )
  const merged = [...bootsByMachine.values()].map((all) => mergeBoots(all as [Boot, ...Boot[]]))
  return [
    ...merged.map((boot) => ({ boot, admission: admissionOf.get(boot.mac) })),
    ...waiting.map((admission) => ({ boot: bootFromAdmission(admission), admission })),
  ]
    .map(({ boot, admission }) => {
      const machine = machinesById.get(admission?.machineId ?? '')
      return bootRow(withRecordedStages(boot, admission, machine), admission, machine, nowMs)
    })
    .toSorted((a, b) => (a.stages[0]?.beganMs ?? 0) - (b.stages[0]?.beganMs ?? 0))
}

function bootRow(
  boot: Boot,
  admission: AdmissionRecord | undefined,
  machine: MachineRecord | undefined,
  nowMs: number,
): BootRow {
  const current = currentStage(boot)
  const problem = findProblem(boot, nowMs)
  // Use the id in the suggested command: the name of a machine that is not admitted yet could contain shell code.
  const argument = admission?.machineId ?? boot.mac
  return {
    mac: boot.mac,
    platform: boot.platform ?? null,
    machine: admission?.machineId ?? null,
    name: machine?.name ?? admission?.name ?? null,
    address: machine?.address ?? admission?.address ?? null,
    stage: stageText(current),
    isReady: current.kind === 'member' && current.state === 'done' && current.subject === '',
    sinceMs: sinceMsOf(current),
    problem:
      problem === undefined
        ? null
        : { cause: problem.cause, remedy: problem.remedy.replace('MACHINE', argument) },
    failedBoots: boot.earlierEnds.length,
    stages: boot.stages.map((stage) => ({
      text: stageText(stage),
      state: stage.state,
      beganMs: stage.beganMs,
      endedMs: stage.state === 'running' ? null : stage.lastMs,
    })),
  }
}
