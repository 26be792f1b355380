/**
 * Forwards requests that this node cannot answer itself to another node: enrolment of machines, `jangada exec`,
 * transfer of leadership and others.
 */
import { toHex } from '../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../base/errors.ts'
import { type MachineId, type MemberId, noMember } from '../base/ids.ts'
import type { Boot } from '../core/netboot/boots/boot.ts'
import type { NonceRequest } from '../core/netboot/nonce.ts'
import { machines, registries } from '../core/records/keyspace.ts'
import type { MachineRecord } from '../core/records/schemas/machine.ts'
import type { ExecCommand } from '../node/agent/exec/exec.ts'
import { type ExecInput, type ExecPeer, relayExec } from '../node/agent/exec/relay.ts'
import { checkUsage, type UnitUsage } from '../node/agent/status/usage.ts'
import type { AuditLog } from '../node/audit/audit-log.ts'
import { checkAuditEntries, checkAuditQuery, checkLastUses } from '../node/audit/messages.ts'
import { type BootsOfNode, checkBootsOfNode } from '../node/boot/boots-call.ts'
import { checkWakeRequest, checkWokenLinks, type WakeRequest } from '../node/boot/wake.ts'
import type { ClusterCore } from '../node/cluster-core.ts'
import { readLocalRecord } from '../node/cluster-state/record-access.ts'
import {
  createBootNonce,
  encodeNonceRequest,
  isBootNonce,
  isUnusedBootNonce,
  decodeNonceRequest,
} from '../node/enrol/boot-nonce.ts'
import { enrol } from '../node/enrol/enrol.ts'
import {
  checkRegistryLogin,
  decryptRegistryLogin,
  pullsFrom,
  type RegistryLogin,
} from '../node/enrol/registries.ts'
import { renewCertificate } from '../node/enrol/issue.ts'
import {
  checkRotation,
  checkRotationRequest,
  rotateCa,
  type RotationOutcome,
  type RotationRequest,
} from '../node/enrol/rotate-ca.ts'
import {
  type EnrolResponse,
  type EnrolRequest,
  isEnrolResponse,
  isEnrolRequest,
  isRenewRequest,
  type RenewRequest,
} from '../node/enrol/messages.ts'
import { checkUserCertificateRequest, issueUserCertificate } from '../node/enrol/users.ts'
import type { ApiContext } from '../node/api/context.ts'
import { noQuorumError } from '../node/replica/errors.ts'
import { SnapshotSaver } from '../node/replica/store/snapshot-save.ts'
import type { CallMethods } from '../node/wire/calls.ts'
import { type Clock, sleep } from '../ports/clock.ts'
import type { Entropy } from '../ports/entropy.ts'
import type { RegistryCredentials } from '../ports/engine/registry-auth.ts'
import type { PeerIdentity } from '../ports/network/streams.ts'

/** For calls to members: enrolment, certificates, credentials and transfers of the leadership. */
const memberTimeoutMs = 8000
/** The timeout for reading resource usage. It allows for two samples, one second apart. */
const usageTimeoutMs = 6000
const machineTimeoutMs = 5000
const transferWaitMs = 3000
const transferPollMs = 20

type CallHandler = NonNullable<ReturnType<CallMethods['calls']['get']>>

const malformedRequestError = (): JangadaError =>
  new JangadaError('JGD_BAD_REQUEST', 'the call does not match the schema of its method')

export interface NodeForwarderOptions {
  readonly core: () => ClusterCore
  readonly clock: Clock
  readonly machineId: MachineId
  readonly localExec: ExecPeer
  readonly entropy: Entropy
  readonly localUsage: () => Promise<readonly UnitUsage[]>
  /** The network boots of other machines that this node has seen. */
  readonly localBoots: () => readonly Boot[]
  /** Sends Wake-on-LAN packets from this machine. */
  readonly localWake: (request: WakeRequest) => Promise<readonly string[]>
  readonly audit: AuditLog
}

export class NodeForwarder {
  readonly #options: NodeForwarderOptions
  readonly #snapshotSaver: SnapshotSaver
  /**
   * Credentials by registry, with the revision of their record. The map has at most one entry for each registry
   * with credentials.
   */
  readonly #registries = new Map<string, { revision: number; login: RegistryLogin }>()

  constructor(options: NodeForwarderOptions) {
    this.#options = options
    this.#snapshotSaver = new SnapshotSaver(() => options.core().enrol.clusterId, options.clock)
  }

  /** Methods that other nodes call. Most of them need the CA's key, which not every node has. */
  methods(): CallMethods {
    return {
      calls: new Map<string, CallHandler>([
        ['enrol.ask', (body, { peer }) => this.#enrolFor(peer, body)],
        [
          'user.certificate',
          (body) =>
            issueUserCertificate(this.#options.core().enrol, checkUserCertificateRequest(body)),
        ],
        ['boot.nonce', (body) => this.#createBootNonce(body)],
        ['boot.check-nonce', (body) => this.#checkBootNonce(body)],
        ['ca.rotate', (body) => rotateCa(this.#options.core().enrol, checkRotationRequest(body))],
        [
          'registry.open',
          async (body, { peer }) => {
            const { registry } = (body ?? {}) as Record<string, unknown>
            if (typeof registry !== 'string') throw malformedRequestError()
            const core = this.#options.core()
            if (
              core.isRestrictedWorker(peer) &&
              !(await pullsFrom(core.store, peer.machineId, registry))
            ) {
              throw new JangadaError('JGD_FORBIDDEN', `no unit on this machine needs ${registry}`)
            }
            return decryptRegistryLogin(core.enrol, registry)
          },
        ],
        ['boot.boots', async () => this.#localBoots()],
        ['boot.wake', (body) => this.#options.localWake(checkWakeRequest(body))],
        ['audit.read', (body) => this.#options.audit.read(checkAuditQuery(body))],
        ['audit.last-uses', () => this.#options.audit.lastUses()],
        [
          'enrol.renew',
          (body, { peer: caller }) => {
            const { request, peer } = (body ?? {}) as Record<string, unknown>
            if (!isRenewRequest(request) || !isPeer(peer)) throw malformedRequestError()
            const isOwnCertificate =
              caller.machineId === peer.machineId && caller.keyHash === peer.keyHash
            if (!isOwnCertificate && this.#options.core().isRestrictedWorker(caller)) {
              throw new JangadaError(
                'JGD_FORBIDDEN',
                'a machine that was admitted as a worker renews only its own certificate',
              )
            }
            return renewCertificate(this.#options.core().enrol, peer, request)
          },
        ],
      ]),
      streamingCalls: new Map([
        [
          'store.save',
          (_body: unknown, _context: unknown, signal: AbortSignal) => this.#save(signal),
        ],
      ]),
    }
  }

  #enrolFor(peer: PeerIdentity, body: unknown): Promise<EnrolResponse> {
    const { request, remoteAddress } = (body ?? {}) as Record<string, unknown>
    if (!isEnrolRequest(request) || typeof remoteAddress !== 'string') throw malformedRequestError()
    // A token is sufficient proof by itself. A boot nonce is valid only together with the joining machine's address,
    // which a forwarding worker could forge. So a restricted worker must not forward nonces.
    if (request.proof.kind === 'nonce' && this.#options.core().isRestrictedWorker(peer)) {
      throw new JangadaError(
        'JGD_FORBIDDEN',
        'a machine that was admitted as a worker may not boot others',
        {
          hint: 'start boot nodes on machines that may vote: jangada token --voter',
        },
      )
    }
    return enrol(this.#options.core().enrol, request, remoteAddress)
  }

  /**
   * Yields a snapshot of the store: from this machine if it is a voter, otherwise from the first voter that
   * sends one.
   */
  async *saveSnapshot(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const core = this.#options.core()
    if (this.#isVoter()) {
      yield* this.#save(signal)
      return
    }
    for (const { id, machineId } of core.knownMembers()) {
      if (id === core.memberId) continue
      let hasStarted = false
      try {
        const calls = await core.connections.callStreamTo(machineId)
        for await (const item of calls.streamingCall('store.save', {}, signal)) {
          if (!(item instanceof Uint8Array)) throw malformedRequestError()
          hasStarted = true
          yield item
        }
        return
      } catch (error) {
        if (hasStarted || signal.aborted) throw error
      }
    }
    throw new JangadaError('JGD_NO_QUORUM', 'no member sent a snapshot', {
      hint: 'see "jangada status" for the members',
    })
  }

  /** A learner does not save snapshots, because it may still lack a part of the store. */
  #isVoter(): boolean {
    const local = this.#options.core().memberStore
    return local !== undefined && local.member.leadership.role !== 'learner'
  }

  #save(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const local = this.#options.core().memberStore
    if (local !== undefined && this.#isVoter()) return this.#snapshotSaver.save(local, signal)
    throw new JangadaError('JGD_UNREACHABLE', 'this machine has no copy of the store')
  }

  async enrol(request: EnrolRequest, remoteAddress: string): Promise<EnrolResponse> {
    const response = await this.#callLocalOrMember(
      () => enrol(this.#options.core().enrol, request, remoteAddress),
      'enrol.ask',
      { request, remoteAddress },
    )
    if (!isEnrolResponse(response)) throw malformedRequestError()
    return response
  }

  async renew(peer: PeerIdentity, request: RenewRequest): Promise<{ certificatePem: string }> {
    const response = await this.#callLocalOrMember(
      () => renewCertificate(this.#options.core().enrol, peer, request),
      'enrol.renew',
      { peer, request },
    )
    const { certificatePem } = (response ?? {}) as { certificatePem?: unknown }
    if (typeof certificatePem !== 'string') throw malformedRequestError()
    return { certificatePem }
  }

  /** Issues the certificate of a user, here or on a machine that has the CA's key. */
  readonly issueUserCertificate: ApiContext['issueUserCertificate'] = async (request) => {
    const response = await this.#callLocalOrMember(
      () => issueUserCertificate(this.#options.core().enrol, request),
      'user.certificate',
      request,
    )
    const { certificatePem } = (response ?? {}) as { certificatePem?: unknown }
    if (typeof certificatePem !== 'string') throw malformedRequestError()
    return certificatePem
  }

  /** Rotates the CA, on this machine if it has the CA's key, otherwise on a voter. */
  async rotateCa(options: RotationRequest): Promise<RotationOutcome> {
    const local = (): Promise<unknown> => rotateCa(this.#options.core().enrol, options)
    return checkRotation(await this.#callLocalOrMember(local, 'ca.rotate', options))
  }

  async #createBootNonce(body: unknown): Promise<string> {
    const machine = decodeNonceRequest(body)
    if (machine === undefined) throw malformedRequestError()
    return createBootNonce(this.#options.core().enrol, machine)
  }

  async #checkBootNonce(body: unknown): Promise<boolean> {
    const { nonce } = (body ?? {}) as Record<string, unknown>
    if (!isBootNonce(nonce)) throw malformedRequestError()
    return isUnusedBootNonce(this.#options.core().enrol, nonce)
  }

  /**
   * Creates the secret with which the netbooting `machine` joins the cluster. This node creates it if it has the CA's
   * key, and otherwise asks a voter.
   */
  async bootNonce(machine: NonceRequest): Promise<string> {
    const response = await this.#callLocalOrMember(
      () => createBootNonce(this.#options.core().enrol, machine),
      'boot.nonce',
      encodeNonceRequest(machine),
    )
    if (!isBootNonce(response)) throw malformedRequestError()
    return response
  }

  /** Whether the machine that presents this nonce is still booting; see `isUnusedBootNonce`. */
  async isUnusedBootNonce(nonce: string): Promise<boolean> {
    const local = (): Promise<unknown> => isUnusedBootNonce(this.#options.core().enrol, nonce)
    return (await this.#callLocalOrMember(local, 'boot.check-nonce', { nonce })) === true
  }

  /**
   * Credentials for this machine's own pulls. The voter's response is cached until the record of the registry
   * changes, so the next pull needs no voter. While the cluster is unreachable, a pull uses the cached credentials,
   * or none. The lookup does not fail, because most images need no login, and exited containers must be able to
   * restart.
   */
  readonly registryCredentials: RegistryCredentials = async (registry) => {
    const { store } = this.#options.core()
    const known = this.#registries.get(registry)
    const found = await store
      .range({ key: registries.key(registry) }, 'local')
      .catch(() => undefined)
    if (found === undefined) return known?.login
    const revision = found.items[0]?.modRevision
    if (revision === undefined) {
      this.#registries.delete(registry)
      return undefined
    }
    if (known?.revision === revision) return known.login
    const local = (): Promise<unknown> => decryptRegistryLogin(this.#options.core().enrol, registry)
    const login = checkRegistryLogin(
      await this.#callLocalOrMember(local, 'registry.open', { registry }),
    )
    this.#registries.set(registry, { revision, login })
    return login
  }

  /** Runs a command in a unit's container on this or another machine. */
  readonly unitExec: ApiContext['unitExec'] = (location, command, input, signal) =>
    this.#exec(location, command, input, signal)

  async *#exec(
    { machine, ...target }: Parameters<ApiContext['unitExec']>[0],
    command: ExecCommand,
    input: AsyncIterable<ExecInput>,
    signal: AbortSignal,
  ): ReturnType<ApiContext['unitExec']> {
    const request = { ...command, ...target, session: toHex(this.#options.entropy.bytes(16)) }
    if (machine === this.#options.machineId) {
      yield* relayExec(this.#options.localExec, request, input, signal)
      return
    }
    const record = await this.#machineRecord(machine)
    try {
      const calls = await this.#options.core().connections.callStreamTo(machine)
      yield* relayExec(calls, request, input, signal)
    } catch (error) {
      throw toMachineUnreachable(error, record, '"jangada units" shows where the unit runs now')
    }
  }

  /** The resources that the units of this or another machine use. */
  async unitUsage(machine: MachineId): Promise<readonly UnitUsage[]> {
    if (machine === this.#options.machineId) return this.#options.localUsage()
    const record = await this.#machineRecord(machine)
    try {
      const calls = await this.#options.core().connections.callStreamTo(machine)
      return checkUsage(await calls.call('agent.usage', {}, usageTimeoutMs))
    } catch (error) {
      throw toMachineUnreachable(error, record, 'see "jangada machines"')
    }
  }

  /** The audit log of this or another machine. */
  readonly readAudit: ApiContext['readAudit'] = async (machine, query) => {
    const { audit, machineId } = this.#options
    if (machine === machineId) return audit.read(query)
    return checkAuditEntries(await this.#callMachine(machine, 'audit.read', query))
  }

  /** When each token and user last sent a request to this or another machine. */
  readonly readLastCredentialUses: ApiContext['readLastCredentialUses'] = async (machine) => {
    const { audit, machineId } = this.#options
    if (machine === machineId) return audit.lastUses()
    return checkLastUses(await this.#callMachine(machine, 'audit.last-uses', {}))
  }

  /** The boots that this or another machine has seen. */
  readonly readBoots: ApiContext['readBoots'] = async (machine) => {
    if (machine === this.#options.machineId) return this.#localBoots()
    return checkBootsOfNode(await this.#callMachine(machine, 'boot.boots', {}))
  }

  #localBoots(): BootsOfNode {
    const { clock, localBoots } = this.#options
    return { wallMs: clock.wallMs(), boots: localBoots() as BootsOfNode['boots'] }
  }

  /** Sends Wake-on-LAN packets from this or another machine. */
  readonly sendWakeOnLanFrom: ApiContext['sendWakeOnLanFrom'] = async (machine, request) => {
    if (machine === this.#options.machineId) return this.#options.localWake(request)
    return checkWokenLinks(await this.#callMachine(machine, 'boot.wake', request))
  }

  async #callMachine(machine: MachineId, method: string, body: unknown): Promise<unknown> {
    const record = await this.#machineRecord(machine)
    try {
      const calls = await this.#options.core().connections.callStreamTo(machine)
      return await calls.call(method, body, machineTimeoutMs)
    } catch (error) {
      throw toMachineUnreachable(error, record, 'see "jangada machines"')
    }
  }

  async transferLeader(to: MachineId): Promise<void> {
    const core = this.#options.core()
    const target = core.knownMembers().find(({ machineId }) => machineId === to)
    if (target === undefined) {
      throw new JangadaError(
        'JGD_CONFLICT',
        'only a voter can lead, and that machine is not a voter',
        {
          hint: 'see "jangada status" for the members',
        },
      )
    }
    const { clock } = this.#options
    const deadlineMs = clock.monotonicMs() + transferWaitMs
    for (;;) {
      const view = await core.store.view()
      if (view.leader === target.id) return
      if (clock.monotonicMs() >= deadlineMs) break
      if (view.leader !== undefined && view.leader !== noMember) {
        // The leader may have changed since the view was read. The next iteration finds the new leader.
        await this.#requestTransfer(view.leader, target.id).catch((error: unknown) => {
          if (!isJangadaError(error, 'JGD_NOT_LEADER')) throw error
        })
      }
      await sleep(clock, transferPollMs)
    }
    const { leader } = await core.store.view()
    if (leader === undefined || leader === noMember) throw noQuorumError()
    throw new JangadaError('JGD_NO_QUORUM', 'the leadership transfer did not finish in time', {
      hint: 'the machine must be up, and its log must be almost as long as that of the leader; try again',
    })
  }

  async #requestTransfer(leader: MemberId, target: MemberId): Promise<void> {
    const core = this.#options.core()
    if (core.memberId === leader) {
      core.transferTo(target)
      return
    }
    const machine = core.knownMembers().find(({ id }) => id === leader)?.machineId
    if (machine === undefined) return
    const calls = await core.connections.callStreamTo(machine)
    await calls.call('leader.transfer', { to: target }, memberTimeoutMs)
  }

  /**
   * Handles the request here when this machine has the CA's key. Otherwise `local` rejects with
   * JGD_NOT_LEADER, and the members are called one after the other, until one of them answers.
   */
  async #callLocalOrMember(
    local: () => Promise<unknown>,
    method: string,
    body: Readonly<Record<string, unknown>>,
  ): Promise<unknown> {
    let lastError: unknown
    try {
      return await local()
    } catch (error) {
      if (!isJangadaError(error, 'JGD_NOT_LEADER')) throw error
      lastError = error
    }
    const core = this.#options.core()
    for (const { id, machineId } of core.knownMembers()) {
      if (id === core.memberId) continue
      try {
        const calls = await core.connections.callStreamTo(machineId)
        return await calls.call(method, body, memberTimeoutMs)
      } catch (error) {
        lastError = error
        const mayTryNext =
          isJangadaError(error, 'JGD_NOT_LEADER') || isJangadaError(error, 'JGD_UNREACHABLE')
        if (!mayTryNext) throw error
      }
    }
    throw lastError
  }

  /** Rejects with JGD_NOT_FOUND. */
  async #machineRecord(machine: MachineId): Promise<MachineRecord> {
    const { store } = this.#options.core()
    const record = (await readLocalRecord(store, machines, machine))?.value
    if (record === undefined) {
      throw new JangadaError('JGD_NOT_FOUND', `the cluster has no machine ${machine}`)
    }
    return record
  }
}

/**
 * Returns JGD_MACHINE_UNREACHABLE for JGD_UNREACHABLE and for JGD_OUTCOME_UNKNOWN, and other errors
 * unchanged. The forwarded requests change nothing in the store, so an unknown outcome only means that the machine did
 * not answer.
 */
function toMachineUnreachable(
  error: unknown,
  { name, address }: MachineRecord,
  hint: string,
): unknown {
  const isUnreachable =
    isJangadaError(error, 'JGD_UNREACHABLE') || isJangadaError(error, 'JGD_OUTCOME_UNKNOWN')
  if (!isUnreachable) return error
  const message = `${name} (${address}) does not answer`
  return new JangadaError('JGD_MACHINE_UNREACHABLE', message, { hint, cause: error })
}

function isPeer(value: unknown): value is PeerIdentity {
  const { keyHash, machineId, clusterId, remoteAddress } = (value ?? {}) as Record<string, unknown>
  return [keyHash, machineId, clusterId, remoteAddress].every((each) => typeof each === 'string')
}
