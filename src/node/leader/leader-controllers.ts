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
import type { PeerConnections } from '../wire/peer-connections.ts'
import { CertificateController, type CertificatePorts } from './certificates.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'
import { CrashLoops, type OtherPlacements } from './placement/crash-loops.ts'
import { moveFloatingAddresses } from './floating-addresses.ts'
import { Housekeeping } from './housekeeping.ts'
import { ImageHolders } from './image-holders.ts'
import { LeaseController } from './leases.ts'
import { LivenessController, type LivenessOptions } from './liveness/liveness.ts'
import { MachineConditions } from './liveness/machine-conditions.ts'
import { MemberClocks } from './member-clocks.ts'
import { PlacementController } from './placement/placement.ts'
import type { QuorumReport } from './voters/quorum-report.ts'
import { Reachability } from './liveness/reachability.ts'
import { QuotaAlarm } from './quota.ts'
import { reencryptAfterCaRotations } from './secrets-encryption.ts'
import { OverlayController } from './overlay/overlay.ts'
import { RolloutController } from './rollout/rollout.ts'
import { ClusterModel } from '../cluster-state/cluster-model.ts'
import { EndedUnits } from './units/ended-units.ts'
import { UnitStates } from './units/states.ts'
import { UpgradeController, type UpgradeControllerOptions } from './upgrade/upgrade.ts'
import { VotersController } from './voters/voters.ts'
import type { Send } from '../alerts/send.ts'
import { AlertController } from './alerts/alert-controller.ts'
import { Deliveries } from './alerts/deliveries.ts'
import type { AlertSources } from './alerts/facts.ts'
import type { Autoscaling } from './autoscalers/autoscaling.ts'
import type { Jobs } from './jobs/jobs.ts'
import { PowerController, type PowerControllerOptions } from './power/power-controller.ts'
import { ScheduleController } from './schedules/controller.ts'
import { ProxyController } from './proxy.ts'
import { VolumeController } from './volumes/controller.ts'
import { type BackupControllerOptions, runBackups } from './backups.ts'

const barrierRetryMs = 20

export interface LeaderControllersOptions extends BackupControllerOptions {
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
  readonly certificates: CertificatePorts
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

  handleApplied(command: Command): void {
    this.#leases?.handleApplied(command)
  }

  stop(): void {
    this.#abort.abort()
    this.#liveness = undefined
    this.#leases = undefined
    this.#voters = undefined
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

  async #start(): Promise<void> {
    const { context, term, upgradeMachine, sendImageRequest } = this.#options
    const { signal } = this.#abort
    const electedMs = context.clock.monotonicMs()
    await this.#waitForOwnEntry()
    if (signal.aborted) return
    const leaderTerm: LeaderTerm = { term, electedMs, signal }
    const states = new UnitStates(context, leaderTerm)
    const crashLoops = new CrashLoops(context, leaderTerm, this.#otherPlacements)
    const conditions = new MachineConditions(context, leaderTerm)
    const endedUnits = new EndedUnits(context, leaderTerm, {
      otherPlacements: this.#otherPlacements,
      retry: (state) => crashLoops.retry(state),
    })
    const clocks = new MemberClocks({ ...this.#options, clock: context.clock }, electedMs)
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
    liveness.start()
    this.#liveness = liveness
    this.#leases = new LeaseController(context, leaderTerm)
    this.#leases.start()
    const msUntilFenced = liveness.msUntilFenced.bind(liveness)
    const placement = new PlacementController(context, leaderTerm, msUntilFenced)
    this.#placement = placement
    const { jobs, power } = this.#options
    const { afterPlan } = new PowerController({ ...power, context, leaderTerm, placement, jobs })
    const volumes = new VolumeController(context, leaderTerm, placement.records)
    placement.start([afterPlan, volumes.wake], (...args) => jobs.mayMove(...args))
    const voters = new VotersController({
      ...this.#options,
      leaderTerm,
      reportedMember: (machine) => liveness.reportedMember(machine),
      forgetReportedMember: (machine) => liveness.forgetReportedMember(machine),
    })
    this.#voters = voters
    voters.start()
    const quorum = (): QuorumReport => voters.quorum()
    const calls = { upgradeMachine, sendImageRequest, askBmc: power.askBmc }
    new UpgradeController({ context, leaderTerm, quorum, ...calls }).start()
    this.#startOthers(leaderTerm, clocks, { placement, quorum })
    context.log.info('leading', { term })
  }

  /** Starts the controllers that no other controller calls. */
  #startOthers(
    leaderTerm: LeaderTerm,
    clocks: MemberClocks,
    sources: Omit<AlertSources, 'certificates'>,
  ): void {
    const { context, autoscaling, jobs, send, connections, peerPort, resolveImage } = this.#options
    moveFloatingAddresses(context, leaderTerm)
    const model = new ClusterModel()
    new OverlayController(context, leaderTerm, model).start()
    const rollout = new RolloutController({ ...context, resolveImage }, leaderTerm, model)
    rollout.start()
    new ProxyController(context, leaderTerm, model).start()
    void model.follow({ ...context, signal: leaderTerm.signal })
    autoscaling.lead(context, leaderTerm)
    new Deliveries(context, leaderTerm, send).start()
    const certificates = new CertificateController(
      { ...context, ...this.#options.certificates },
      leaderTerm,
    )
    new AlertController(context, leaderTerm, { ...sources, certificates }).start()
    jobs.lead({ ...context, imageChecks: rollout.imageChecks }, leaderTerm, clocks)
    new ScheduleController(context, leaderTerm, clocks).start()
    runBackups(context, leaderTerm, clocks, this.#options)
    new Housekeeping(context, leaderTerm).start()
    new QuotaAlarm(context, leaderTerm).start()
    reencryptAfterCaRotations(context, leaderTerm, this.#options.encryptSecretsAgain)
    new Reachability({ context, leaderTerm, connections, peerPort }).start()
  }
}
