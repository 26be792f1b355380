/**
 * The part of the cluster that runs on every machine: peer connections, access to the store, and heartbeats. A member
 * also runs the local replica (its Raft member), and the leader also runs the controllers.
 * `node.ts` builds all other parts of a node on it.
 */
import { assertPresent } from '../base/assert.ts'
import { memoize } from '../base/collections/memoize.ts'
import { describeError } from '../base/errors.ts'
import {
  type ClusterId,
  isMachineId,
  type MachineId,
  machineId,
  type MemberId,
} from '../base/ids.ts'
import { CoalescedTask } from '../base/concurrency/coalesced-task.ts'
import type { RoleCeiling } from '../base/machines/role-ceiling.ts'
import { timeScale } from '../core/liveness/deadlines.ts'
import { binaryFeatureLevel } from '../core/records/features.ts'
import { machines, members } from '../core/records/keyspace.ts'
import type { MemberRecord } from '../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../core/records/schemas/machine.ts'
import type { Acme } from '../ports/network/acme.ts'
import type { Broadcasts } from '../ports/network/broadcasts.ts'
import { type Clock, sleep } from '../ports/clock.ts'
import type { Crypto, KeyPair } from '../ports/crypto.ts'
import type { Disk } from '../ports/files/disk.ts'
import type { Entropy } from '../ports/entropy.ts'
import type { Log } from '../ports/log.ts'
import type { Metrics } from '../ports/metrics.ts'
import type { Notifier } from '../ports/network/notifier.ts'
import type {
  KeyStatus,
  PeerIdentity,
  PeerStreams,
  StreamAddress,
} from '../ports/network/streams.ts'
import {
  type HeartbeatTarget,
  type HeartbeatTransport,
  spreadTargets,
} from './agent/status/heartbeat.ts'
import { Alerting } from './alerts/alerting.ts'
import { forwardCall } from './api/forward.ts'
import { backupWorkCall } from './backups/worker.ts'
import {
  askForCertificate,
  certificateHandler,
  type ServedCertificate,
} from './certificates/proxy-certificates.ts'
import { follow, listAll } from './cluster-state/follow.ts'
import { decideAndCommit } from './cluster-state/record-access.ts'
import { KnownMachines } from './cluster-state/known-machines.ts'
import type { MachineSummary } from '../core/records/summaries.ts'
import { RecordView } from './cluster-state/record-view.ts'
import { parseUnitFilesAhead } from './cluster-state/unit-files.ts'
import { unconfirmedCall } from './replica/withdrawal-messages.ts'
import { forecastCall } from './leader/alerts/forecast.ts'
import { explainCall } from './leader/placement/explanation.ts'
import { quorumCall, type QuorumReport } from './leader/voters/quorum-report.ts'
import { LeaderControllers, type LeaderControllersOptions } from './leader/leader-controllers.ts'
import type { EnrolContext } from './enrol/context.ts'
import { writePeers } from './enrol/identity-files.ts'
import { ListedKeys } from './enrol/listed-keys.ts'
import type { Peer } from './enrol/messages.ts'
import { RefusalLog } from './enrol/refusals.ts'
import { encryptSecretsAgain } from './enrol/rotate-ca.ts'
import { ClusterKeys, sealKeysForNewVoter } from './enrol/cluster-keys.ts'
import { type KnownMember, toKnownMember } from './replica/member-directory.ts'
import { ConsensusGate } from './replica/consensus-gate.ts'
import {
  oldestMemberOf,
  searchRecoveredCluster,
  type SecondClusterContext,
  secondClusterHandler,
} from './leader/voters/second-cluster.ts'
import { memberNotRunningError, noQuorumError, notLeaderError } from './replica/errors.ts'
import { transferLeadership } from './replica/member/leadership-transfer.ts'
import {
  hasRunSinceBoot,
  identityCall,
  IdentityClaims,
  type IdentityRequest,
  type IdentityResponse,
  recordRunSinceBoot,
  requireUnusedIdentity,
} from './replica/identity-check.ts'
import type { Leadership } from './replica/member/options.ts'
import { ReportRelay } from './replica/report-relay.ts'
import type { MemberStore } from './replica/store/member-store.ts'
import { HeartbeatRelay } from './replica/heartbeat-relay.ts'
import { HeartbeatEncoder } from './replica/repeated-heartbeats.ts'
import {
  type AgentHeartbeatResponse,
  type Heartbeat,
  heartbeatCall,
} from './replica/heartbeat-messages.ts'
import { RemoteStore } from './replica/store/remote-store.ts'
import { leaveWhenRemoved } from './replica/removal.ts'
import { type MemberSizes, LocalReplica } from './replica/local-replica.ts'
import { FreshnessCheck, type RecordSource } from './replica/store/freshness-check.ts'
import { storeHandlers } from './replica/store/service.ts'
import { SwitchingStore } from './replica/store/switching-store.ts'
import { askForSecret, askWhetherSecretMatches, secretHandlers } from './secrets/calls.ts'
import type { SecretComparison, SecretRequest } from './secrets/secrets.ts'
import { upgradeBinaryCall, upgradeImageCall } from './upgrade/messages.ts'
import { AddressBook, formatAddress, parseAddress } from './wire/address-book.ts'
import type { CallStream } from './wire/call-stream.ts'
import { Discovery } from './wire/discovery.ts'
import { Forwarder } from './wire/forwarder.ts'
import { type CallContext, handle, type Handler, Handlers } from './wire/handlers.ts'
import { PeerConnections } from './wire/peer-connections.ts'
import { type AddressSource, OwnAddress } from './wire/own-address.ts'
import {
  askForLogin,
  type Login,
  loginHandler,
  type LoginRequest,
} from './certificates/proxy-logins.ts'

/**
 * How long `start` waits for the local replica. If reading the Raft log takes longer, everything else starts
 * meanwhile.
 */
const replicaWaitMs = 500

/** The other parts of the node that its controllers use while it leads. */
export type LeaderParts = Pick<
  LeaderControllersOptions,
  'askMachine' | 'autoscaling' | 'blobs' | 'jobs' | 'metricsHistory' | 'power' | 'resolveImage'
>

export interface ClusterCoreOptions {
  readonly clusterId: ClusterId
  readonly machineId: MachineId
  /** Whether this machine was allowed to become a voter when it joined. The records have the current value. */
  readonly roleCeiling: RoleCeiling
  /** The boot id of the running kernel. */
  readonly bootId: string
  readonly key: KeyPair
  /**
   * The address on which this machine accepts peer connections. The port is the same on every machine of the
   * cluster.
   */
  readonly listen: StreamAddress
  /** Provides the addresses that this machine has. */
  readonly address: AddressSource
  /** Called when this machine announces a new address. Its machine record must then be written again. */
  readonly onAddressChange: () => void
  /** The highest feature level that this binary supports. Only tests of mixed versions set it. */
  readonly featureLevel?: number
  /** The members as they were when this machine last ran, from `peers.json`. */
  readonly peers: readonly Peer[]
  /** The state directory. */
  readonly disk: Disk
  /** Sizes of the member's log and snapshots, if they differ from the defaults. */
  readonly memberSizes?: MemberSizes
  readonly streams: PeerStreams
  readonly broadcasts: Broadcasts
  readonly clock: Clock
  readonly entropy: Entropy
  readonly crypto: Crypto
  readonly log: Log
  readonly metrics: Metrics
  readonly notifier: Notifier
  readonly acme: Acme
  /** The port of this node's web pages, to which notifications link. */
  readonly webPort: number
  /**
   * Called when the member's log has failed. If the log can no longer be trusted, it has already been set aside.
   * The process should end.
   */
  readonly onFatal: (reason: string) => void
}

export class ClusterCore {
  readonly store: SwitchingStore
  readonly machines = new KnownMachines()
  /** Called when this machine's address, the admissions or the members have changed. */
  readonly listeners = new Set<() => void>()
  readonly #notify = (): void => this.listeners.forEach((listener) => listener())
  readonly enrol: EnrolContext
  readonly alerting: Alerting
  readonly relay: HeartbeatRelay
  readonly reportRelay: ReportRelay
  readonly connections: PeerConnections
  readonly forwarder: Forwarder
  /** Add the handlers of the other parts before `start`. */
  readonly handlers = new Handlers((peer) => this.isRestrictedWorker(peer))
  readonly #options: ClusterCoreOptions
  readonly #replica: LocalReplica
  readonly #gate: ConsensusGate
  readonly #claims = new IdentityClaims()
  /** True if a node has passed the identity check since the kernel started, before this process. */
  #isRestart = false
  /** True while this machine's member has no leader, and the other members refuse its key (`replica/removal.ts`). */
  #isKeyRefused = false
  readonly #remoteStore: RemoteStore
  readonly #listedKeys: ListedKeys
  readonly #members: RecordView<MemberRecord, [string]>
  /** The whole records, which only a leader needs. Empty until this machine has a member. */
  readonly #machineRecords = new RecordView(machines, () => undefined)
  readonly #savePeersTask = new CoalescedTask(() => this.#savePeers())
  readonly #addressBook: AddressBook
  readonly #heartbeats = new HeartbeatEncoder()
  readonly #ownAddress: OwnAddress
  /** When a leader last answered a heartbeat from this machine. */
  #leaderAnsweredMs: number
  readonly #stop = new AbortController()
  #leaderControllers: LeaderControllers | undefined
  /** Undefined until `start`. */
  #leaderParts: LeaderParts | undefined
  #peers: readonly Peer[]
  /** The member ids of the learners, from the last answer to a heartbeat. The records do not say who votes. */
  #learners: readonly number[] = []

  constructor(options: ClusterCoreOptions) {
    this.#options = options
    this.#peers = options.peers
    this.#leaderAnsweredMs = options.clock.monotonicMs()
    const { clusterId, machineId: ownMachineId, clock, entropy, crypto, log, key } = options
    this.#addressBook = this.#createAddressBook()
    this.connections = this.#createConnections()
    this.forwarder = this.#createForwarder()
    this.#ownAddress = new OwnAddress({
      ...options,
      source: options.address,
      onChange: () => {
        options.onAddressChange()
        this.#notify()
      },
    })
    this.#gate = this.#createGate()
    this.#replica = this.#createReplica()
    this.#remoteStore = this.#createRemoteStore(() => !this.#isKeyRefused)
    this.store = new SwitchingStore(() => this.#trustedMemberStore, this.#remoteStore)
    this.relay = new HeartbeatRelay({
      store: () => this.#replica.store,
      connections: this.connections,
      clock,
      log,
      machines: this.machines,
      onAddressSeen: (machine, address) => this.#addressBook.setLastSeenAddress(machine, address),
      handleAsLeader: () => this.#leaderControllers?.handleHeartbeats,
    })
    this.reportRelay = new ReportRelay({
      forwarder: this.forwarder,
      clock,
      log,
      handleAsLeader: () => this.#leaderControllers?.handleReports,
    })
    const clusterKeys = new ClusterKeys({ machineId: ownMachineId, key, store: this.store, crypto })
    this.alerting = this.#createAlerting(clusterKeys)
    const refusals = new RefusalLog({ store: this.store, clock, entropy, log })
    const shared = { clusterId, machineId: ownMachineId, store: this.store, crypto, clock, entropy }
    this.enrol = { ...shared, clusterKeys, refusals }
    this.#listedKeys = this.#createListedKeys()
    this.#members = new RecordView(members, () => {
      this.#savePeersTask.request()
      this.#notify()
    })
    this.handlers.add(this.#ownHandlers())
  }

  /** The copy on a removed machine would show a cluster that has lost its quorum. */
  get #trustedMemberStore(): MemberStore | undefined {
    return this.#isKeyRefused ? undefined : this.#replica.store
  }

  #createAlerting(clusterKeys: ClusterKeys): Alerting {
    const { machineId: id, webPort } = this.#options
    return new Alerting({
      ...this.#options,
      clusterKeys,
      store: this.store,
      memberStore: () => this.#trustedMemberStore,
      memberStarted: this.memberStarted,
      machine: () => ({ id, name: this.#ownName }),
      url: () => `http://${this.address}:${webPort}/`,
      forwarder: this.forwarder,
      signal: this.#stop.signal,
    })
  }

  #createAddressBook(): AddressBook {
    return new AddressBook({
      port: this.#options.listen.port,
      fromRecord: (machine) => this.machine(machine)?.address,
      fromPeersFile: (machine) =>
        this.#peers
          .filter(({ machineId: id }) => id === machine)
          .flatMap(({ address }) => parseAddress(address) ?? []),
    })
  }

  #createRemoteStore(asksOwnMember: () => boolean): RemoteStore {
    const { clock, entropy, machineId: ownMachineId } = this.#options
    return new RemoteStore({
      connections: this.connections,
      clock,
      entropy,
      // Reads and watches share a connection with the heartbeats.
      peers: () =>
        spreadTargets(this.#heartbeatTargets(), ownMachineId)
          .map(({ machine }) => machine)
          .filter((machine) => machine !== ownMachineId || asksOwnMember()),
    })
  }

  #createGate(): ConsensusGate {
    return new ConsensusGate({
      clock: this.#options.clock,
      askMembers: (isStarting) => this.#checkIdentity(isStarting && this.#isRestart),
      onRefused: (error) => this.#fail(describeError(error)),
    })
  }

  #secondClusterContext(): SecondClusterContext {
    const localStore = () => this.#replica.store
    return {
      ...this.#options,
      localStore,
      machines: () => this.machineRecords,
      connections: this.connections,
    }
  }

  #createReplica(): LocalReplica {
    const options = this.#options
    const { clusterId, clock, entropy, log, disk, metrics } = options
    return new LocalReplica({
      clusterId,
      disk,
      clock,
      entropy,
      log,
      ...(options.memberSizes === undefined ? {} : { sizes: options.memberSizes }),
      connections: this.connections,
      gate: this.#gate,
      featureLevel: options.featureLevel,
      leaderLeases: () => this.#leaderControllers?.leases,
      knownMembers: () => this.#knownMembers(),
      onLeadership: (store, leadership) => this.#onLeadershipChange(store, leadership),
      onCommand: ({ result }, command) => {
        this.store.onEntriesApplied()
        // A refused grant neither begins a lease nor renews an existing one.
        if (command.kind === 'leaseGrant' && result?.kind !== 'leaseGranted') return
        this.#leaderControllers?.handleApplied(command)
      },
      onFatal: (reason) => this.#fail(reason),
      writeMeter: {
        begin: (bytes) => {
          const beganMs = clock.monotonicMs()
          return () => {
            metrics.count('jangada_wal_writes_total')
            metrics.count('jangada_wal_written_bytes_total', {}, bytes)
            metrics.observe('jangada_wal_sync_duration_seconds', clock.monotonicMs() - beganMs)
          }
        },
      },
      onStopped: () => this.#stopLeading(),
    })
  }

  #ownHandlers(): readonly Handler[] {
    const { clock } = this.#options
    const { isRestrictedWorker } = this
    const requireStore = (): MemberStore => {
      const { store, failure } = this.#replica
      if (store === undefined) throw memberNotRunningError(this.address, failure)
      return store
    }
    return [
      ...storeHandlers({ requireStore, clock, isRestrictedWorker }),
      ...this.#replica.handlers(),
      ...this.relay.handlers(),
      ...this.reportRelay.handlers(),
      ...this.alerting.handlers(),
      ...secretHandlers(this.enrol),
      certificateHandler(this.enrol),
      loginHandler(this.enrol),
      secondClusterHandler(this.#secondClusterContext()),
      handle(identityCall, (request, context) => this.#answerIdentity(request, context)),
      handle(explainCall, (unit) => this.#leaderControllers?.explain(unit) ?? null),
      handle(
        forecastCall,
        ({ withLosses }) => this.#leaderControllers?.forecast(withLosses) ?? null,
      ),
      handle(
        unconfirmedCall,
        (addresses, { peer }) =>
          this.#leaderControllers?.unconfirmed(peer.machineId, addresses) ?? null,
      ),
      handle(quorumCall, () => this.#ownQuorum()),
    ]
  }

  #createForwarder(): Forwarder {
    const { clusterId, machineId: id, roleCeiling, key } = this.#options
    return new Forwarder({
      identity: { clusterId, machineId: id, roleCeiling, keyHash: key.keyHash, remoteAddress: '' },
      handlers: this.handlers,
      connect: (machine) => this.connections.callStreamTo(machine),
      leaderMachine: () => this.leaderMachine(),
      members: () => this.memberMachines(),
    })
  }

  #createConnections(): PeerConnections {
    const options = this.#options
    const { clusterId, machineId: ownMachineId, clock, log } = options
    return new PeerConnections({
      streams: options.streams,
      clock,
      log,
      clusterId,
      machineId: ownMachineId,
      featureLevel: options.featureLevel ?? binaryFeatureLevel,
      memberId: () => this.#replica.memberId,
      machineOf: (id) => this.#knownMembers().find((known) => known.id === id)?.machineId,
      addresses: this.#addressBook,
      timeScale: () => timeScale(this.machineCount),
      handlers: this.handlers,
      isRestrictedWorker: this.isRestrictedWorker,
      onRaftStream: (handshake) => this.#replica.acceptStream(handshake),
      onPeerEnded: (peer) => this.relay.onConnectionEnd(peer),
    })
  }

  get memberId(): MemberId {
    return this.#replica.memberId
  }

  /** The address at which other machines reach this one. */
  get address(): string {
    return this.#ownAddress.current
  }

  /** The running member on this machine; undefined if there is none. */
  get memberStore(): MemberStore | undefined {
    return this.#replica.store
  }

  /** Resolves when this process first runs a member. On most workers, it never does. */
  get memberStarted(): Promise<void> {
    return this.#replica.started
  }

  /** The controllers of the current leader term; undefined while this machine does not lead. */
  get leaderControllers(): LeaderControllers | undefined {
    return this.#leaderControllers
  }

  /** Rejects with JGD_IDENTITY_IN_USE when another machine already runs with the same identity. */
  async start(leaderParts: LeaderParts): Promise<void> {
    this.#leaderParts = leaderParts
    const { bootId, clock, disk, log, listen } = this.#options
    const { signal } = this.#stop
    this.#isRestart = await hasRunSinceBoot(disk, bootId).catch(() => false)
    // Check before listening, so that a machine with a refused identity is never reachable.
    if (await this.#checkIdentity(this.#isRestart)) this.#gate.open()
    await this.connections.listen(listen)
    // Reading a long Raft log must not delay the heartbeats, so wait for the replica for at most `replicaWaitMs`.
    await Promise.race([this.#replica.open(), sleep(clock, replicaWaitMs, signal)])
    const shared = { store: this.store, clock, log, signal }
    void follow({ ...shared, range: this.#listedKeys.range, copy: this.#listedKeys })
    void follow({ ...shared, range: members.range, copy: this.#members })
    void follow({ ...shared, range: this.machines.kind.range, copy: this.machines })
    this.machines.listeners.add(() => this.#savePeersTask.request())
    this.#listedKeys.listeners.add(this.#notify)
    this.#ownAddress.start(signal)
    this.alerting.start()
    void this.#createDiscovery().run(signal)
    void this.#replica.started.then(() => {
      const localStore = () => this.#replica.store
      const onRemoved = () => this.#replica.remove()
      void follow({ ...shared, range: machines.range, copy: this.#machineRecords })
      void parseUnitFilesAhead({ ...shared, store: localStore })
      void this.connections.probeUnreached(() => this.machines.readyIds, signal)
      void searchRecoveredCluster(this.#secondClusterContext(), signal)
      void leaveWhenRemoved({
        ...shared,
        localStore,
        otherMembers: this.#createRemoteStore(() => false),
        onRemoved,
        onChecked: (isKeyRefused) => (this.#isKeyRefused = isKeyRefused),
      })
    })
  }

  /**
   * See `requireUnusedIdentity`. The responses also end a member that a recovery has removed. With `isRestart`, the
   * check does not wait for slow members.
   */
  async #checkIdentity(isRestart: boolean): Promise<boolean> {
    const { bootId, clock, disk, log, machineId: ownMachineId } = this.#options
    const otherMembers = this.memberMachines().filter((machine) => machine !== ownMachineId)
    const ask = async (
      machine: string,
      intent: IdentityRequest['intent'],
    ): Promise<IdentityResponse> => {
      const calls = await this.connections.callStreamTo(machine)
      const response = await calls.call(identityCall, { bootId, intent })
      // The response may come after the check has stopped waiting for it.
      await this.#replica.setOldestMember(response.oldestMember)
      return response
    }
    try {
      const isAnswered = await requireUnusedIdentity({
        bootId,
        isRestart,
        members: otherMembers,
        ask,
        clock,
      })
      if (!isAnswered || this.#isRestart) return isAnswered
    } catch (error) {
      // Tell the members in turn that this machine is refused, until one of them writes the alarm. A member writes
      // the alarm only if it has received heartbeats from the other machine that uses this identity.
      for (const machine of otherMembers) {
        const response = await ask(machine, 'refused').catch(() => undefined)
        if (response?.lastHeartbeat !== undefined) break
      }
      throw error
    }
    // Do not wait for the write. If it fails, the next start only takes longer.
    recordRunSinceBoot(disk, bootId).catch((error: unknown) => {
      log.debug('cannot write the boot id to the state directory', { cause: describeError(error) })
    })
    return true
  }

  #answerIdentity(request: IdentityRequest, { peer }: CallContext): IdentityResponse {
    const { machineId: machine, remoteAddress } = peer
    const identity = isMachineId(machine) ? this.relay.bootIdentities.get(machine) : undefined
    const isLeader = this.#leaderControllers?.handleHeartbeats !== undefined
    const nowMs = this.#options.clock.monotonicMs()
    const claims = this.memberMachines().includes(machine)
      ? this.#claims.update(machine, request, nowMs)
      : []
    const common = { isLeader, claims, oldestMember: oldestMemberOf(this.#replica.store) }
    if (identity === undefined) return common
    if (request.intent === 'refused') this.#reportDuplicateIdentity(machine, remoteAddress)
    const { bootId, receivedMs, announcedStop } = identity
    const ageMs = Math.max(0, nowMs - receivedMs)
    return {
      ...common,
      lastHeartbeat: {
        bootId,
        ageMs,
        intervalMs: this.relay.deadlines.agentHeartbeatMs,
        hasEnded: announcedStop,
        address: this.#lastKnownAddress(machine),
      },
    }
  }

  /**
   * Returns the source address of the machine's last heartbeat, if that heartbeat is recent. Otherwise returns the
   * address in the machine's record: the machine may have changed its address and may now send its heartbeats to
   * another voter.
   */
  #lastKnownAddress(machine: string): string {
    const identity = isMachineId(machine) ? this.relay.bootIdentities.get(machine) : undefined
    const recorded = this.machine(machine)?.address
    const silentMs = this.#options.clock.monotonicMs() - (identity?.receivedMs ?? -Infinity)
    const [first, second] =
      silentMs < this.relay.deadlines.lostMs
        ? [identity?.address, recorded]
        : [recorded, identity?.address]
    return first ?? second ?? ''
  }

  /** Writes an alarm that a second machine, at the address `from`, has the identity of `machine`. */
  #reportDuplicateIdentity(machine: string, from = ''): void {
    const name = this.machine(machine)?.name ?? machine
    const message =
      `this machine has the same identity as ${name}, which runs at ${this.#lastKnownAddress(machine)}: one of the two ` +
      'is a copy. Next: on the copy, empty the state directory and join it as a new machine'
    const code = 'JGD_IDENTITY_IN_USE'
    void this.enrol.refusals.refuse({ code, message, remoteAddress: from, machineId: machine })
  }

  /** The status of this peer's key according to the records. Called in every handshake. */
  keyStatusOf(peer: Pick<PeerIdentity, 'machineId' | 'keyHash'>): KeyStatus {
    return this.#listedKeys.statusOf(peer)
  }

  /**
   * True for a machine that was admitted as a worker and has no member record. A restricted worker may only run
   * units (`core/records/worker-access.ts`). False for a worker that may become a voter.
   */
  readonly isRestrictedWorker = (
    peer: Pick<PeerIdentity, 'machineId' | 'keyHash' | 'roleCeiling'>,
  ): boolean =>
    this.#listedKeys.roleCeilingOf(peer) === 'worker' &&
    !this.#knownMembers().some(({ machineId: member }) => member === peer.machineId)

  /** Like `isRestrictedWorker`, for a machine that has shown no certificate. True for an unknown one. */
  isRestrictedMachine(id: string): boolean {
    return this.isRestrictedWorker({
      machineId: id,
      keyHash: this.#listedKeys.keyOf(id) ?? '',
      roleCeiling: 'worker',
    })
  }

  /** Whether this machine itself is a restricted worker. */
  get isThisMachineRestrictedWorker(): boolean {
    const { machineId: machine, roleCeiling, key } = this.#options
    return this.isRestrictedWorker({ machineId: machine, roleCeiling, keyHash: key.keyHash })
  }

  /** Undefined until this machine has read its admission. */
  get ownRoleCeiling(): RoleCeiling | undefined {
    return this.#listedKeys.listedRoleCeilingOf(this.#options.machineId)
  }

  /** False on a restricted worker, and on a member that an operator has admitted again as a worker. */
  get mayThisMachineBootOthers(): boolean {
    const { machineId: machine, key } = this.#options
    // Only the admission counts for a member, because its certificate may be older than its right to vote.
    const self = { machineId: machine, keyHash: key.keyHash, roleCeiling: 'voter' } as const
    return !this.isThisMachineRestrictedWorker && this.#listedKeys.roleCeilingOf(self) === 'voter'
  }

  /** Connects to any member that answers. Rejects with JGD_UNREACHABLE when none does. */
  connectToMember(): Promise<CallStream> {
    return this.#remoteStore.connect()
  }

  /** The members that this machine knows of, including the local replica. */
  knownMembers(): readonly KnownMember[] {
    return this.#knownMembers()
  }

  /**
   * Connects to the machine of this cluster at `host`, even if its record has a different address. Both machines
   * then know each other's address. Resolves with the id of the machine at `host`. Rejects with
   * JGD_UNREACHABLE.
   */
  connect(host: string): Promise<string> {
    return this.connections.connectTo({ host, port: this.#options.listen.port })
  }

  /** The summary of a machine, as far as this machine knows it. */
  machine(id: string): MachineSummary | undefined {
    return this.machines.get(id)?.value
  }

  /** Only on a member. */
  machineRecord(id: string): MachineRecord | undefined {
    return this.#machineRecords.get(id)?.value
  }

  /** Only on a member. */
  get machineRecords(): readonly MachineRecord[] {
    return this.#machineRecords.values
  }

  /** This machine's name, or the first characters of its id until it has registered. */
  get #ownName(): string {
    const { machineId: id } = this.#options
    return this.machine(id)?.name ?? id
  }

  /** Whether a machine of this cluster has this address, as far as this machine knows. */
  isMachineAddress(address: string): boolean {
    const isAt = (peer: Peer): boolean => parseAddress(peer.address)?.host === address
    return this.machines.hasAddress(address) || this.#peers.some(isAt)
  }

  /** The number of machines that send heartbeats, as far as this machine knows. */
  get machineCount(): number {
    return this.machines.readyCount
  }

  /** The voters according to the local replica; empty if this machine has no replica. */
  voters(): readonly MemberId[] {
    return this.#replica.store?.member.status().config.voters ?? []
  }

  /** A secret for a unit that is placed on this machine. Rejects like `askForSecret`. */
  fetchSecret(request: SecretRequest): Promise<Uint8Array> {
    return askForSecret(this.forwarder, request)
  }

  /** A certificate with its key, while a proxy is placed on this machine. Rejects like `askForSecret`. */
  fetchCertificate(name: string): Promise<ServedCertificate> {
    return askForCertificate(this.forwarder, name)
  }

  fetchLogin(request: LoginRequest): Promise<Login> {
    return askForLogin(this.forwarder, request)
  }

  /** Whether a secret has this value, as in `compareSecret`. Rejects like `askWhetherSecretMatches`. */
  secretMatches(request: SecretComparison): Promise<boolean> {
    return askWhetherSecretMatches(this.forwarder, request)
  }

  /** The transport for the heartbeats of this machine's agent. */
  heartbeatTransport(): HeartbeatTransport {
    return {
      targets: () => this.#heartbeatTargets(),
      send: async ({ machine }, heartbeat) => {
        const response = await this.#sendHeartbeat(machine, heartbeat)
        this.#leaderAnsweredMs = this.#options.clock.monotonicMs()
        this.#learners = response.learners ?? []
        void this.#remoteStore.returnToFirstMember()
        return response
      },
    }
  }

  #heartbeatTargets(): readonly HeartbeatTarget[] {
    const targets = toHeartbeatTargets(this.memberMachines())
    if (this.#learners.length === 0) return targets
    const learners = this.#knownMembers().filter(({ id }) => this.#learners.includes(id))
    return targets.map(({ machine }) => ({
      machine,
      isLearner: learners.some((each) => each.machineId === machine),
    }))
  }

  async #sendHeartbeat(machine: MachineId, heartbeat: Heartbeat): Promise<AgentHeartbeatResponse> {
    if (machine === this.#options.machineId) return this.relay.receive(machine, heartbeat)
    const calls = await this.connections.callStreamTo(machine)
    // Of two copies, the leader keeps the one whose heartbeat comes first. That must be the one that passes the gate.
    const mayBeCopy = !this.#isRestart && this.memberMachines().includes(this.#options.machineId)
    if (mayBeCopy && !this.#gate.hasOpened()) throw noQuorumError()
    return this.#heartbeats.send(calls, heartbeat, (body) =>
      calls.call(heartbeatCall, body, this.relay.deadlines.hungMs),
    )
  }

  #createDiscovery(): Discovery {
    const { listen, clock } = this.#options
    return new Discovery({
      ...this.#options,
      port: listen.port,
      isMember: () => this.#replica.store !== undefined,
      msWithoutContact: () =>
        (clock.monotonicMs() - this.#leaderAnsweredMs) / timeScale(this.machineCount),
      connect: (host) => this.connect(host),
    })
  }

  /**
   * Tells this machine's member the event loop delay of this process, so that the member can adapt its timeouts.
   * Must be called repeatedly, because a member that starts later does not get an earlier value.
   */
  setLoopDelay(loopDelayMs: number): void {
    this.#replica.store?.member.setLoopDelay(loopDelayMs)
  }

  /** Transfers leadership to another member. Only the leader can do this. */
  transferTo(id: MemberId): void {
    const member = this.#replica.store?.member
    if (member?.leadership.role !== 'leader') throw notLeaderError()
    member.transferTo(id)
  }

  /**
   * Transfers leadership to the best caught-up voter before this leader stops, and waits until that voter
   * leads. Resolves with the id of the new leader, or with undefined when this machine did not lead or no
   * voter took over. Takes at most `transferMs` (`replica/member/leadership-transfer.ts`). Never rejects.
   */
  async transferLeadership(): Promise<MemberId | undefined> {
    // Check this machine's address first: if it has just changed, messages on connections from the old
    // address are lost.
    this.#ownAddress.update()
    const member = this.#replica.store?.member
    if (member?.leadership.role !== 'leader') return undefined
    const { clock, log } = this.#options
    return transferLeadership({ member, clock, log })
  }

  /** The id of the machine that leads. Rejects with JGD_NO_QUORUM. */
  async leaderMachine(): Promise<string> {
    const { leader } = await this.store.view()
    if (leader !== undefined && leader === this.memberId) return this.#options.machineId
    const machine = this.#knownMembers().find(({ id }) => id === leader)?.machineId
    if (machine === undefined) throw noQuorumError()
    return machine
  }

  /** The leader's report about the members, whichever machine leads. Rejects with JGD_NO_QUORUM. */
  quorum(): Promise<QuorumReport> {
    return this.forwarder.callLeader(quorumCall, {})
  }

  readonly askScheduler = (unit: string) => this.forwarder.callLeader(explainCall, unit)

  readonly askForecast = (withLosses: boolean) =>
    this.forwarder.callLeader(forecastCall, { withLosses })

  #ownQuorum(): QuorumReport {
    const report = this.#leaderControllers?.quorum()
    if (report !== undefined) return report
    throw notLeaderError()
  }

  async stop(): Promise<void> {
    this.#stop.abort()
    this.#leaderControllers?.stop()
    await this.#replica.close()
    await this.connections.close()
  }

  #onLeadershipChange(store: MemberStore, { role, term }: Leadership): void {
    if (role !== 'leader' || this.#leaderControllers?.term !== term) this.#stopLeading()
    if (role !== 'leader' || this.#leaderControllers !== undefined || this.#stop.signal.aborted)
      return
    const { clock, entropy, log, metrics, listen, acme, crypto } = this.#options
    const author = () => ({ kind: 'leader', name: this.#ownName }) as const
    this.#leaderControllers = new LeaderControllers({
      ...assertPresent(this.#leaderParts, 'the parts of a started node'),
      context: { store, clock, entropy, log, metrics, author },
      term,
      table: this.relay.table,
      bootIdentities: this.relay.bootIdentities,
      onDuplicateIdentity: (machine, from) => this.#reportDuplicateIdentity(machine, from),
      connections: this.connections,
      peerPort: listen.port,
      featureLevel: this.#options.featureLevel ?? binaryFeatureLevel,
      sealKeysForNewVoter: (machine) => this.#sealKeysForNewVoter(machine),
      certificates: { acme, crypto, clusterKeys: this.enrol.clusterKeys },
      send: this.alerting.send,
      machineId: this.#options.machineId,
      memberMachines: () => this.memberMachines(),
      encryptSecretsAgain: () => encryptSecretsAgain(this.enrol),
      askForBackupWork: (id) => this.forwarder.call(id, backupWorkCall, {}),
      upgradeMachine: (machine, request) =>
        this.forwarder.call(machine, upgradeBinaryCall, request),
      sendImageRequest: (machine, request) =>
        this.forwarder.call(machine, upgradeImageCall, request),
    })
    this.#leaderControllers.start()
  }

  /** The machines that have a member. Ready machines come first. */
  membersByReadiness(): readonly string[] {
    const rank = (id: string): number => (this.machine(id)?.status === 'ready' ? 0 : 1)
    const all = new Set(this.#knownMembers().map((member) => member.machineId))
    return [...all].toSorted((a, b) => rank(a) - rank(b))
  }

  #fail(reason: string): void {
    this.#stopLeading()
    this.#options.onFatal(reason)
  }

  #stopLeading(): void {
    this.#leaderControllers?.stop()
    this.#leaderControllers = undefined
  }

  async #sealKeysForNewVoter(machine: MachineId): Promise<void> {
    await decideAndCommit(this.store, () => sealKeysForNewVoter(this.enrol, machine))
  }

  #createListedKeys(): ListedKeys {
    const { clock, streams } = this.#options
    const isRefused = (peer: PeerIdentity): boolean => this.keyStatusOf(peer) === 'refused'
    const closeUnlisted = (): void => {
      // Send pending responses before closing: when a machine removes itself, its own request revokes its key, and it
      // still waits for the response.
      streams.closeDisallowedPeers(
        this.connections.closeAfterResponses(isRefused, [forwardCall.name]),
      )
    }
    const remoteSource: RecordSource = {
      // A machine that is not a member has no direct contact with the leader, so it cannot measure staleness. Only
      // `barrier` shows whether its records are current.
      staleForMs: 0,
      barrier: () =>
        this.#remoteStore.range({ ...this.#listedKeys.range, limit: 1 }, 'linearizable'),
    }
    const freshness = new FreshnessCheck({
      source: () => this.#replica.store?.member ?? remoteSource,
      clock,
      signal: this.#stop.signal,
      refresh: async () => {
        const listed = await listAll(this.store, this.#listedKeys.range, 'local')
        this.#listedKeys.reset(listed.items, listed.revision)
      },
      onCaughtUp: closeUnlisted,
    })
    return new ListedKeys(() => freshness.isUpToDate(), closeUnlisted)
  }

  #knownMembers(): readonly KnownMember[] {
    const inLocalStore = this.#replica.store?.knownMembers() ?? []
    return inLocalStore.length > 0 ? inLocalStore : toKnownMembers(this.#members.values)
  }

  /**
   * The machines that have a member, without duplicates. They come from the records, or from `peers.json` until
   * the records are read.
   */
  memberMachines(): readonly string[] {
    const knownMembers = this.#knownMembers()
    return machinesOf(knownMembers.length > 0 ? knownMembers : this.#peers)
  }

  /**
   * Writes `peers.json`, which lets the machine find the members after a restart, even without DHCP or a
   * leader.
   */
  async #savePeers(): Promise<void> {
    const machineIds = new Set(this.#knownMembers().map((member) => member.machineId))
    const peers = [...machineIds].flatMap((machine) =>
      this.#addressBook
        .addressesOf(machine)
        .map((address) => ({ machineId: machine, address: formatAddress(address) })),
    )
    if (peers.length === 0 || JSON.stringify(peers) === JSON.stringify(this.#peers)) return
    this.#peers = peers
    try {
      await writePeers(this.#options.disk, peers)
    } catch (error) {
      this.#options.log.warn('cannot write peers.json', { cause: describeError(error) })
    }
  }
}

// These lists are memoized because every heartbeat and most calls need them, and they rarely change.
const toKnownMembers = memoize((records: readonly MemberRecord[]) => records.map(toKnownMember))
const machinesOf = memoize((list: readonly (KnownMember | Peer)[]): readonly string[] => [
  ...new Set(list.map((each) => each.machineId)),
])
const toHeartbeatTargets = memoize((ids: readonly string[]) =>
  ids.map((id) => ({ machine: machineId(id) })),
)
