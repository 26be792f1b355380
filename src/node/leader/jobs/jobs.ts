/** Connects the agents of all machines to the job controller, wherever the leader is. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { jobLimits } from '../../../base/units/jobs.ts'
import { sumOf } from '../../../base/collections/sum.ts'
import {
  type EndedInstances,
  endedInstancesSchema,
  type InstanceReport,
  instanceReportSchema,
} from '../../../core/jobs/results.ts'
import type { HeldBackUnits } from '../../../core/placement/wake-plan.ts'
import type { Agent } from '../../agent/agent.ts'
import type { JobReports } from '../../agent/job-instances.ts'
import { defineCall, noRequest, noResponse } from '../../wire/calls.ts'
import { handle, type Handler } from '../../wire/handlers.ts'
import type { PeerConnections } from '../../wire/peer-connections.ts'
import type { Controller, ControllerContext, LeaderTerm } from '../context.ts'
import type { MemberClocks } from '../member-clocks.ts'
import type { JobsContext } from './context.ts'
import { JobController } from './controller.ts'
import { notLeaderError } from '../../replica/errors.ts'

/** A larger report gets a connection of its own, so that it does not delay heartbeats. */
const sharedStreamBytesMax = 64 * 1024

const reportCall = defineCall({
  name: 'job.report',
  callers: 'all',
  request: instanceReportSchema,
  response: noResponse,
  timeoutMs: 30_000,
})

const needsReportCall = defineCall({
  name: 'job.needsReport',
  callers: 'all',
  request: Type.Pick(instanceReportSchema, ['unit', 'hash']),
  response: Type.Boolean(),
  timeoutMs: 2000,
})

const listEndedCall = defineCall({
  name: 'job.listEnded',
  callers: 'trusted',
  request: noRequest,
  response: endedInstancesSchema,
  // The agent lists its containers before it answers.
  timeoutMs: 10_000,
})

const fileBytesOf = ({ files }: InstanceReport): number => sumOf(files, ({ bytes }) => bytes.length)

export interface JobsOptions extends Pick<
  JobsContext,
  'machineId' | 'blobs' | 'crypto' | 'machine' | 'machines'
> {
  readonly memberMachines: () => readonly string[]
  /** Rejects with JGD_NO_QUORUM. */
  readonly leaderMachine: () => Promise<string>
  readonly connections: Pick<PeerConnections, 'callStreamTo' | 'hasCallStreamTo' | 'openTransferTo'>
  /** Undefined until this machine's agent has started. */
  readonly agent: () => Pick<Agent, 'listEndedInstances'> | undefined
}

export class Jobs implements JobReports {
  readonly #options: JobsOptions
  /** Defined while this machine leads. */
  #controller: JobController | undefined
  #isStopping = false

  constructor(options: JobsOptions) {
    this.#options = options
  }

  /** The controller gets the agents' reports until the leader's term ends. */
  createController(
    context: ControllerContext & Pick<JobsContext, 'imageChecks'>,
    leaderTerm: LeaderTerm,
    memberClocks: MemberClocks,
  ): Controller {
    const { blobs, crypto, machineId, machine, machines, memberMachines } = this.#options
    const controller = new JobController({
      ...context,
      leaderTerm,
      memberClocks,
      blobs,
      crypto,
      machineId,
      machine,
      machines,
      askAgent: (id) => this.#askAgent(id),
      schedulableCpuCount: () =>
        sumOf(machines(), ({ status, drain, cpus }) => (status === 'ready' && !drain ? cpus : 0)),
      readyMembers: () => memberMachines().filter((id) => machine(id)?.status === 'ready').length,
    })
    this.#controller = controller
    leaderTerm.signal.addEventListener('abort', () => (this.#controller = undefined))
    return controller
  }

  /** See `MayMoveInstance`. */
  mayMove(unit: string, readyMachines: readonly string[], answersSinceMs?: number): boolean {
    return this.#controller?.mayMove(unit, readyMachines, answersSinceMs) ?? true
  }

  /** See `JobRound.heldBack`. */
  heldBackUnits(): readonly HeldBackUnits[] {
    return this.#controller?.heldBackUnits() ?? []
  }

  /**
   * Stops sending reports. Call this as soon as the node begins to stop, because the machine may be shutting down: a
   * container that gets SIGTERM may exit with 0 although its work is not done, and must not be reported as successful.
   * If only the node restarts, its next process sends the reports.
   */
  stopReports(): void {
    this.#isStopping = true
  }

  async send(report: InstanceReport): Promise<void> {
    if (this.#isStopping) throw new JangadaError('JGD_SHUTTING_DOWN', 'this node is stopping')
    const { machineId, leaderMachine, connections } = this.#options
    const leader = await leaderMachine()
    if (leader === machineId) return this.#requireController().receive(machineId, report)
    const isLarge =
      fileBytesOf(report) + sumOf(report.files, ({ name }) => name.length) > sharedStreamBytesMax
    const calls = await (isLarge
      ? connections.openTransferTo(leader)
      : connections.callStreamTo(leader))
    try {
      await calls.call(reportCall, report)
    } finally {
      if (isLarge) calls.close()
    }
  }

  async isNeeded(key: Pick<InstanceReport, 'unit' | 'hash'>): Promise<boolean> {
    const { machineId, leaderMachine, connections } = this.#options
    const leader = await leaderMachine()
    if (leader === machineId) return this.#requireController().needsReport(machineId, key)
    const calls = await connections.callStreamTo(leader)
    return calls.call(needsReportCall, key)
  }

  /** If this opens a connection, it also closes it, because the leader cannot stay connected to every machine. */
  async #askAgent(machine: string): Promise<EndedInstances> {
    const { machineId, connections } = this.#options
    if (machine === machineId) return this.#listEnded()
    const isConnected = connections.hasCallStreamTo(machine)
    const calls = await (isConnected
      ? connections.callStreamTo(machine)
      : connections.openTransferTo(machine))
    try {
      return await calls.call(listEndedCall, {})
    } finally {
      if (!isConnected) calls.close()
    }
  }

  /** A node that is stopping does not answer, for the reason given at `stopReports`. */
  async #listEnded(): Promise<EndedInstances> {
    const answer = await this.#options.agent()?.listEndedInstances()
    if (answer !== undefined && !this.#isStopping) return answer
    throw new JangadaError('JGD_SHUTTING_DOWN', 'this node is starting or stopping')
  }

  handlers(): readonly Handler[] {
    return [
      handle(reportCall, (report, { peer }) =>
        this.#requireController().receive(peer.machineId, requireReport(report)),
      ),
      handle(needsReportCall, (key, { peer }) =>
        this.#requireController().needsReport(peer.machineId, key),
      ),
      handle(listEndedCall, () => this.#listEnded()),
    ]
  }

  #requireController(): JobController {
    if (this.#controller !== undefined) return this.#controller
    throw notLeaderError()
  }
}

/** Throws JGD_BAD_REQUEST. */
function requireReport(report: InstanceReport): InstanceReport {
  const hasBytes = report.files.every(({ bytes }) => bytes instanceof Uint8Array)
  if (!hasBytes || fileBytesOf(report) > jobLimits.resultBytes) {
    throw new JangadaError('JGD_BAD_REQUEST', 'the files of the report are invalid or too large')
  }
  // The schema allows unknown fields, so drop them here: they must not be stored with the job's results.
  return { ...report, files: report.files.map(({ name, bytes }) => ({ name, bytes })) }
}
