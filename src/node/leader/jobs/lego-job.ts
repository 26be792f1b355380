/**
 * The steps of an order with the DNS challenge, which lego takes in a job. One transaction creates the order and the
 * job, and only while no such job exists. So the job belongs to the one open order of this kind, or is left over.
 */
import { fromUtf8 } from '../../../base/encoding/bytes.ts'
import { unitName } from '../../../base/ids.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { legoJob, legoSecrets } from '../../../base/network/lego.ts'
import { instanceName, jobDefaults } from '../../../base/units/jobs.ts'
import { challengeOf } from '../../../core/certificates/host-state.ts'
import {
  chainFile,
  chooseLegoMachine,
  legoFailureIn,
  type LegoOrder,
  legoUnitFile,
} from '../../../core/certificates/lego.ts'
import { isPlacementOverdue } from '../../../core/certificates/plan.ts'
import type { RowResult } from '../../../core/jobs/results.ts'
import { describeObstacleCounts } from '../../../core/placement/explain.ts'
import { acmeOrders, jobs, jobStatuses, machines, secrets } from '../../../core/records/keyspace.ts'
import { type AcmeOrderRecord, pemMax } from '../../../core/records/schemas/certificate.ts'
import type { AcmeFailure, OrderProgress } from '../../../ports/network/acme.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  timeSlicedReader,
} from '../../cluster-state/record-access.ts'
import { decideRemove, decideStart, type FoundJob } from '../../workloads/jobs/decisions.ts'
import { type PackSource, readResults } from '../../workloads/jobs/packs.ts'
import type { ControllerContext } from '../context.ts'
import type { PlacementController } from '../placement/placement.ts'

export interface LegoContext extends ControllerContext, PackSource {
  readonly placement: Pick<PlacementController, 'unplaced'>
}

const failed = (cause: string): AcmeFailure => ({ kind: 'failed', cause })

/** Also true while the job is being removed. */
export const hasLegoJob = ({ store }: ControllerContext): boolean =>
  store.member.store.get(jobs.key(legoJob)) !== undefined

async function readJob({ store }: ControllerContext): Promise<FoundJob | undefined> {
  const job = await readLocalRecord(store, jobs, legoJob)
  const status = await readLocalRecord(store, jobStatuses, legoJob)
  return job && status && job.value.desired !== 'removed' ? { job, status } : undefined
}

/** `failures`: how many orders for this name have failed in a row. */
export async function decideLegoStart(
  context: ControllerContext,
  order: Omit<LegoOrder, 'machineId'>,
  failures: number,
): Promise<Decision<unknown> | AcmeFailure> {
  const { provider } = legoSecrets
  if ((await readLocalRecord(context.store, secrets, provider)) === undefined)
    return failed(
      `the DNS provider's variables are missing (jangada secret set ${provider} --file FILE)`,
    )
  const all = await listRecords(timeSlicedReader(context), machines, 'local')
  const machine = chooseLegoMachine(
    all.map(({ value }) => value),
    failures,
  )
  if (machine === undefined) return failed('lego needs a machine that may vote and is not drained')
  const spec = { ...jobDefaults, file: legoUnitFile({ ...order, machineId: machine.id }) }
  try {
    // Only a privileged user may rerun a privileged job.
    return await decideStart(context, { name: legoJob, spec, permissions: { isPrivileged: true } })
  } catch (error) {
    if (!isJangadaError(error, 'JGD_TOO_MANY')) throw error
    return failed(`lego cannot start: ${error.message}`)
  }
}

export async function readLegoProgress(
  context: LegoContext,
  order: AcmeOrderRecord,
  signal: AbortSignal,
): Promise<OrderProgress> {
  const found = await readJob(context)
  if (found === undefined) return failed(`the job ${legoJob} was removed`)
  const { state, message } = found.status.value
  if (state === 'running') {
    const obstacles = context.placement.unplaced.get(unitName(instanceName(legoJob, 1)))
    if (obstacles !== undefined && isPlacementOverdue(order, context.clock.wallMs()))
      return failed(`lego cannot run on its machine: ${describeObstacleCounts(obstacles)}`)
    return { kind: 'pending', cause: message || 'lego has not finished in time' }
  }
  try {
    for await (const result of readResults(context, found, signal)) return progressOf(result)
  } catch (error) {
    // The members that have the result may come back.
    return { kind: 'pending', cause: describeError(error) }
  }
  return failed(`the job ${legoJob} has ended, because ${message}`)
}

function progressOf({ status, files, output, message, machineName }: RowResult): OrderProgress {
  if (status === 'failed')
    return failed(`lego on ${machineName}: ${legoFailureIn(output) || message}`)
  const chain = files.find(({ name }) => name === chainFile)?.bytes
  if (chain === undefined || chain.length > pemMax)
    return failed('lego has returned no certificate')
  return { kind: 'issued', certificatePem: fromUtf8(chain) }
}

/** Removes the job if its order has ended, or was not restored with it. */
export async function decideLegoRemoval(
  context: ControllerContext,
): Promise<Decision<unknown> | undefined> {
  const found = await readJob(context)
  // A view could still lack the order that was written with the job.
  const orders = await listRecords(context.store, acmeOrders, 'local')
  const isNeeded = orders.some(({ value }) => challengeOf(value) === 'dns')
  return found === undefined || isNeeded ? undefined : decideRemove(context, found)
}
