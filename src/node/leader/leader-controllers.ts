/**
 * The leader's controllers, from its election to the end of its term. They start after this member has
 * applied an entry of its own term, so that no controller acts on stale state.
 */
import type { Containers } from '../../ports/engine/containers.ts'
import { describeError } from '../../base/errors.ts'
import type { MachineId, Term } from '../../base/ids.ts'
import type { HeartbeatTable } from '../../core/liveness/heartbeat-table.ts'
import type { BootIdentities } from '../../core/liveness/boot-identities.ts'
import type { Command } from '../../core/store/types.ts'
import { sleep } from '../../ports/clock.ts'
import type { LeaderHeartbeatHandler } from '../replica/heartbeat-relay.ts'
import type { LeaderReportHandler } from '../replica/report-relay.ts'
import { addressesInUseCall } from '../replica/withdrawal-messages.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import type { AlertSources } from './alerts/facts.ts'
import { CertificateController, type CertificatePorts } from './certificates.ts'
import type { Controller, ControllerContext, LeaderTerm } from './context.ts'
import { CrashLoops, type OtherPlacements } from './placement/crash-loops.ts'
import { floatingAddressController } from './floating-addresses.ts'
import { Housekeeping } from './housekeeping.ts'
import { ImageHolders } from './image-holders.ts'
import { LeaseController } from './leases.ts'
import { LivenessController, type LivenessOptions } from './liveness/liveness.ts'
import { MachineConditions } from './liveness/machine-conditions.ts'
import { MemberClocks } from './member-clocks.ts'
import { PlacementController } from './placement/placement.ts'
import type { ResponseCalls } from './rollout/responses.ts'
import type { QuorumReport } from './voters/quorum-report.ts'
import { Reachability } from './liveness/reachability.ts'
import { QuotaAlarm } from './quota.ts'
import { reencryptionController } from './secrets-encryption.ts'
import { OverlayController } from './overlay/overlay.ts'
import { RolloutController } from './rollout/rollout.ts'
import { ClusterModel } from '../cluster-state/cluster-model.ts'
import { EndedUnits } from './units/ended-units.ts'
import { UnitStates } from './units/states.ts'
import { UpgradeController, type UpgradeControllerOptions } from './upgrade/upgrade.ts'
import { VotersController } from './voters/voters.ts'
import type { Blobs } from '../blobs/blobs.ts'
import type { Send } from '../alerts/send.ts'
import { AlertController } from './alerts/alert-controller.ts'
import { Deliveries } from './alerts/deliveries.ts'
import type { Autoscaling } from './autoscalers/autoscaling.ts'
import type { Jobs } from './jobs/jobs.ts'
import { PowerController, type PowerControllerOptions } from './power/power-controller.ts'
import { ScheduleController } from './schedules/controller.ts'
import { Forecast } from './alerts/forecast.ts'
import type { PredictorCalls } from '../what-if/predictor.ts'
import { ProxyController } from './proxy.ts'
import { VolumeController } from './volumes/controller.ts'
import { type BackupControllerOptions, backupController } from './backups.ts'

const barrierRetryMs = 20

export interface LeaderControllersOptions
  extends BackupControllerOptions, Omit<Required<PredictorCalls>, 'askMachine'>, ResponseCalls {
  readonly context: ControllerContext
  readonly term: Term
  readonly table: HeartbeatTable
  readonly bootIdentities: BootIdentities
  readonly onDuplicateIdentity: LivenessOptions['onDuplicateIdentity']
  readonly connections: PeerConnections
  readonly peerPort: number
  readonly featureLevel: number
  readonly sealKeysForNewVoter: (machine: MachineId) => Promise<void>
  /** Re-encrypts unit secrets and registry credentials for the new key after a CA rotation. */
  readonly encryptSecretsAgain: () => Promise<void>
  readonly upgradeMachine: UpgradeControllerOptions['upgradeMachine']
  readonly resolveImage: Containers['resolveImage']
  readonly autoscaling: Autoscaling
  readonly metricsHistory: AlertSources['metricsHistory']
  readonly certificates: CertificatePorts
  readonly blobs: Pick<Blobs, 'read' | 'findOnlyOn'>
  readonly jobs: Jobs
  readonly send: Send
  /** The calls that switch machines on and off. */
  readonly power: Pick<PowerControllerOptions, 'machinePower' | 'sendWakeOnLanFrom' | 'askBmc'>
  readonly memberMachines: () => readonly string[]
  readonly sendImageRequest: UpgradeControllerOptions['sendImageRequest']
}

export class LeaderControllers {
  readonly imageHolders = new ImageHolders()
  readonly #abort = new AbortController()
  readonly #options: LeaderControllersOptions
  #liveness: LivenessController | undefined
  #leases: LeaseController | undefined
  #voters: VotersController | undefined
  #placement: PlacementController | undefined
  #overlay: OverlayController | undefined
  #alerts: AlertController | undefined

  constructor(options: LeaderControllersOptions) {
    this.#options = options
  }

  start(): void {
    void this.#start()
  }

  get term(): Term {
    return this.#options.term
  }

  /** Undefined until the controllers run. */
  get handleHeartbeats(): LeaderHeartbeatHandler | undefined {
    const liveness = this.#liveness
    return liveness === undefined
      ? undefined
      : (heartbeats) => liveness.handleHeartbeats(heartbeats)
  }

  /** Undefined until the controllers run. */
  get handleReports(): LeaderReportHandler | undefined {
    return this.#liveness?.handleReports
  }

  /** Undefined until the controllers run. */
  get leases(): LeaseController | undefined {
    return this.#leases
  }

  /** Undefined until the controllers run. */
  quorum(): QuorumReport | undefined {
    return this.#voters?.quorum()
  }

  /** Undefined until the scheduler has made its first plan. */
  get unplacedUnitCount(): number | undefined {
    return this.#placement?.unplacedUnitCount
  }

  explain = (unit: string) => this.#placement?.explain(unit)

  forecast = (withLosses: boolean) => this.#alerts?.forecast(withLosses)

  unconfirmed = (machine: string, addresses: readonly string[]) =>
    this.#overlay?.confirmations.unconfirmed(machine, addresses)

  handleApplied(command: Command): void {
    this.#leases?.handleApplied(command)
  }

  stop(): void {
    this.#abort.abort()
    this.#liveness = undefined
    this.#leases = undefined
    this.#voters = undefined
    this.#overlay = undefined
  }

  /** Resolves when this member has applied an entry of its own term, or the term has ended. */
  async #waitForOwnEntry(): Promise<void> {
    const { context } = this.#options
    const { signal } = this.#abort
    while (!signal.aborted) {
      try {
        await context.store.member.barrier()
        break
      } catch (error) {
        context.log.debug('cannot start the controllers yet', { cause: describeError(error) })
        await sleep(context.clock, barrierRetryMs, signal)
      }
    }
  }

  readonly #otherPlacements: OtherPlacements = (...args) =>
    this.#placement?.placementsOnOtherMachines(...args) ?? []

  readonly #askInUse = (machine: string, addresses: readonly string[]) =>
    this.#options.askMachine(machine as MachineId, addressesInUseCall, addresses)

  async #start(): Promise<void> {
    const { context, term } = this.#options
    const { signal } = this.#abort
    const electedMs = context.clock.monotonicMs()
    await this.#waitForOwnEntry()
    if (signal.aborted) return
    const controllers = this.#createControllers({ term, electedMs, signal })
    for (const controller of controllers) controller.start()
    context.log.info('leading', { term })
  }

  /** In the order of their start. Those that a failover needs come first. */
  #createControllers(leaderTerm: LeaderTerm): readonly Controller[] {
    const options = { ...this.#options, leaderTerm }
    const { context, autoscaling, jobs, resolveImage, blobs, askMachine, metricsHistory } = options
    const clocks = new MemberClocks({ ...options, clock: context.clock }, leaderTerm.electedMs)
    const { conditions, endedUnits, liveness } = this.#createLiveness(leaderTerm, clocks)
    const leases = new LeaseController(context, leaderTerm)
    const { placement, power, volumes } = this.#createPlacement(leaderTerm, liveness)
    const voters = new VotersController({
      ...options,
      reportedMember: (machine) => liveness.reportedMember(machine),
      forgetReportedMember: (machine) => liveness.forgetReportedMember(machine),
    })
    const quorum = (): QuorumReport => voters.quorum()
    const model = new ClusterModel()
    const rollout = new RolloutController(
      { ...context, resolveImage, askMachine },
      leaderTerm,
      model,
    )
    const certificates = new CertificateController(
      { ...context, ...options.certificates, blobs, placement, clocks },
      leaderTerm,
    )
    const forecast = new Forecast({ ...context, blobs, askMachine }, leaderTerm)
    const sources = { placement, quorum, certificates, forecast, model, metricsHistory }
    this.#alerts = new AlertController(context, leaderTerm, sources)
    this.#overlay = new OverlayController(context, leaderTerm, model, this.#askInUse)
    this.#liveness = liveness
    this.#leases = leases
    this.#placement = placement
    this.#voters = voters
    return [
      conditions,
      endedUnits,
      liveness,
      leases,
      placement,
      power,
      volumes,
      voters,
      new UpgradeController({ ...options, quorum, askBmc: options.power.askBmc }),
      floatingAddressController(context, leaderTerm),
      this.#overlay,
      rollout,
      new ProxyController(context, leaderTerm, model),
      { start: () => void model.follow({ ...context, signal: leaderTerm.signal }) },
      autoscaling.createController(context, leaderTerm),
      new Deliveries(context, leaderTerm, options.send),
      certificates,
      this.#alerts,
      jobs.createController({ ...context, imageChecks: rollout.imageChecks }, leaderTerm, clocks),
      new ScheduleController(context, leaderTerm, clocks),
      backupController(context, leaderTerm, clocks, options),
      new Housekeeping(context, leaderTerm),
      new QuotaAlarm(context, leaderTerm),
      reencryptionController(context, leaderTerm, options.encryptSecretsAgain),
      new Reachability(options),
    ]
  }

  /** The liveness controller, and those to which it passes heartbeats and reports. */
  #createLiveness(leaderTerm: LeaderTerm, clocks: MemberClocks) {
    const { context } = this.#options
    const states = new UnitStates(context, leaderTerm)
    const crashLoops = new CrashLoops(context, leaderTerm, this.#otherPlacements)
    const conditions = new MachineConditions(context, leaderTerm)
    const endedUnits = new EndedUnits(context, leaderTerm, {
      otherPlacements: this.#otherPlacements,
      retry: (state) => crashLoops.retry(state),
    })
    const liveness = new LivenessController({
      ...this.#options,
      leaderTerm,
      onReports: (machine, all) => {
        const reports = all.filter((report) => states.concernsMachine(report, machine))
        crashLoops.receive(machine, reports)
        endedUnits.receive(machine, reports)
        this.imageHolders.receive(machine, reports, context.clock.monotonicMs())
        return states.receive(machine, reports)
      },
      onHeartbeat: (heartbeat) => {
        conditions.receive(heartbeat)
        clocks.receive(heartbeat)
      },
    })
    return { conditions, endedUnits, liveness }
  }

  /** The placement controller, and those that read its records after each plan. */
  #createPlacement(leaderTerm: LeaderTerm, liveness: LivenessController) {
    const { context, jobs, power: calls } = this.#options
    const msUntilFenced = liveness.msUntilFenced.bind(liveness)
    const placement = new PlacementController(context, leaderTerm, msUntilFenced, {
      mayMoveInstance: (...args) => jobs.mayMove(...args),
      afterPlan: () => {
        power.afterPlan()
        volumes.wake()
      },
    })
    const power = new PowerController({ ...calls, context, leaderTerm, placement, jobs })
    const volumes = new VolumeController(context, leaderTerm, placement.records)
    return { placement, power, volumes }
  }
}
