/**
 * A worker on which an attacker has become root. Its agent continues to work, so that nobody notices.
 * Meanwhile, the attacker sends calls with the certificate of the worker: it writes records that are not its own,
 * reports the units and heartbeats of other machines, and tries to join with the nonce or the token that another
 * machine has used. The cluster must refuse all of this.
 */
import { assertNever } from '../../../src/base/assert.ts'
import { toHex } from '../../../src/base/encoding/bytes.ts'
import { isJangadaError } from '../../../src/base/errors.ts'
import { revision } from '../../../src/base/ids.ts'
import { anyCall, anyStreamingCall } from '../../support/calls.ts'
import { SeededRandom } from '../../support/random.ts'
import { parseMac, parseUuid } from '../../../src/core/netboot/hardware.ts'
import { parseIpv4 } from '../../../src/base/network/ipv4.ts'
import { makeNonce } from '../../../src/core/netboot/nonce.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../src/core/records/schemas/event.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import { encodeCommand } from '../../../src/core/store/command-codec.ts'
import type { Operation } from '../../../src/core/store/types.ts'
import { parseToken } from '../../../src/core/trust/token-text.ts'
import { enrolPath, type EnrolRequest } from '../../../src/node/enrol/messages.ts'
import type { CallStream } from '../../../src/node/wire/call-stream.ts'
import type { KeyPair } from '../../../src/ports/crypto.ts'
import { StreamError } from '../../../src/ports/network/streams.ts'
import { callApi } from '../../support/call-api.ts'
import { runs } from '../../support/unit-state.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { Violation } from '../invariants/invariant.ts'
import type { SimulatedMachine } from '../machine.ts'

/** The probability that a cluster with workers has a stolen worker. */
const stolenWorkerProbability = 0.7
const startMsMax = 20_000
const pauseMsMax = 400
const callTimeoutMs = 1000
/** The message of all unit states that the attacker invents. */
export const inventedMessage = 'invented by a stolen worker'

/**
 * The codes with which the cluster refuses an attacker. Any other error, such as a lost connection, does not show
 * whether the cluster would have refused the call.
 */
const refusalCodes: ReadonlySet<string> = new Set([
  'JGD_FORBIDDEN',
  'JGD_MACHINE_LIVE',
  'JGD_NONCE_INVALID',
  'JGD_NONCE_REUSED',
  'JGD_TOKEN_EXPIRED',
  'JGD_TOKEN_INVALID',
  'JGD_TOKEN_USED_UP',
])

/** A machine that has joined with a nonce and then with a token, and has been off since. */
interface AbsentMachine {
  readonly facts: EnrolRequest['facts']
  readonly proofs: readonly EnrolRequest['proof'][]
}

export const forgeryKinds = [
  'record of another',
  'own permissions',
  'event of another',
  'heartbeat of another',
  'unit of another',
  'call of a voter',
  'request without permissions',
  'repeated admission',
] as const
export type ForgeryKind = (typeof forgeryKinds)[number]

/** Thrown when the process of this worker has ended, or the call has timed out. */
class Unanswered extends Error {}

const forgeryAcceptedError = (what: string): Violation =>
  new Violation('stolen worker', `the cluster has let it ${what}`)

export class StolenWorker {
  readonly machine: SimulatedMachine
  /**
   * The number of refused forgeries. The response to an invented unit state does not show whether it was refused, so
   * every such state is counted as refused.
   */
  readonly counts = Object.fromEntries(forgeryKinds.map((kind) => [kind, 0])) as Record<
    ForgeryKind,
    number
  >
  #isStopped = false
  readonly #cluster: SimulatedCluster
  readonly #random: SeededRandom
  #absentMachine: AbsentMachine | undefined

  constructor(cluster: SimulatedCluster, machine: SimulatedMachine, random: SeededRandom) {
    this.#cluster = cluster
    this.machine = machine
    this.#random = random
  }

  /**
   * Chooses a random worker with the probability `stolenWorkerProbability`. Returns undefined otherwise, or if the
   * cluster has no workers.
   */
  static choose(cluster: SimulatedCluster): StolenWorker | undefined {
    const workers = cluster.machines.filter(
      (each) => each.spec.roleCeiling === 'worker' && each !== cluster.blankMachine,
    )
    // Avoids `cluster.random`, because this choice must not change the history of clusters without a stolen worker.
    const random = new SeededRandom(cluster.seed + 1_000_000_007)
    if (workers.length === 0 || !random.chance(stolenWorkerProbability)) return undefined
    return new StolenWorker(cluster, random.pick(workers), random)
  }

  start(): void {
    const { time, timeline } = this.#cluster
    time.after(this.#random.fraction() * startMsMax, () => {
      timeline.addLine(this.machine.name, 'FAULT an attacker has stolen this worker')
      void this.#run()
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const kind = this.#random.pick(forgeryKinds)
      try {
        if (this.#canCall) await this.#sendForgery(kind)
      } catch (error) {
        if (isJangadaError(error)) {
          if (refusalCodes.has(error.code)) this.#countRefusal(kind)
        } else if (!(error instanceof StreamError || error instanceof Unanswered)) {
          this.#cluster.failWith(error)
          return
        }
      }
      await new Promise<void>((resolve) => {
        this.#cluster.time.after(this.#random.fraction() * pauseMsMax, resolve)
      })
    }
  }

  #countRefusal(kind: ForgeryKind): void {
    this.counts[kind] += 1
    this.#cluster.effects.count('refused forgery')
  }

  /** False while the worker's process is not running, or while it has the identity of another machine. */
  get #canCall(): boolean {
    const { process, isCopy, isPaused } = this.machine
    return process?.core !== undefined && process.isAlive && !isCopy && !isPaused
  }

  #sendForgery(kind: ForgeryKind): Promise<void> {
    const { machines } = this.#cluster
    const victim = this.#random.pick(machines.filter((each) => each !== this.machine))
    switch (kind) {
      case 'record of another':
        return this.#changeRecord()
      case 'own permissions':
        return this.#changeOwnPermissions(victim)
      case 'event of another':
        return this.#writeEvent(victim)
      case 'heartbeat of another':
        return this.#relayHeartbeat(victim)
      case 'unit of another':
        return this.#reportUnit()
      case 'call of a voter':
        return this.#callAsVoter(victim)
      case 'request without permissions':
        return this.#forwardRequest()
      case 'repeated admission':
        return this.#repeatAdmission()
      default:
        return assertNever(kind)
    }
  }

  /** Deletes a record that is not the worker's own, or rewrites it with one of its past values. */
  async #changeRecord(): Promise<void> {
    const { records } = this.#cluster
    const keys = [...records.items.keys()].filter((key) => !key.includes(this.machine.id))
    // The kind of record is chosen first, because there are many more events than other records.
    const kinds = Map.groupBy(keys, (key) => key.split('/', 3).join('/'))
    const key = this.#random.pick(this.#random.pick([...kinds.values()]))
    const versions = records.versionsSince(key, 0).flatMap((item) => item ?? [])
    const value = this.#random.chance(0.7) ? this.#random.pick(versions).value : undefined
    const operation: Operation =
      value === undefined ? { kind: 'delete', key } : { kind: 'put', key, value }
    await this.#propose(`${operation.kind} ${key}`, operation)
  }

  async #changeOwnPermissions(victim: SimulatedMachine): Promise<void> {
    const { id } = this.machine
    const record = this.#cluster.records.machines.items.get(keyspace.machines.key(id))?.value
    if (record === undefined) return
    const { metadata } = record
    const change = this.#random.pick<Partial<MachineRecord>>([
      { roleCeiling: 'voter' },
      { metadata: { ...metadata, 'restricted.zone': 'secure' } },
      { overrides: { 'restricted.zone': 'secure' } },
      { keyHash: 'e'.repeat(64) },
      { id: victim.id },
      { drain: { sinceMs: 1 } },
    ])
    const operation = keyspace.machines.put({ ...record, status: 'ready', ...change }, id)
    await this.#propose(`give itself ${JSON.stringify(change)}`, operation)
  }

  async #writeEvent({ id, name }: SimulatedMachine): Promise<void> {
    const message = `${name} is lost`
    const event = { kind: 'machine.lost', severity: 'alarm', message, machine: id } as const
    const key = keyspace.eventKey(this.machine.wallMs, toHex(this.#random.bytes(6)))
    const operation = keyspace.events.put(eventRecord(this.machine.wallMs, event), key)
    await this.#propose(`report that ${message}`, operation)
  }

  /**
   * Proposes the operation, by itself or together with an operation that is allowed. The command compares the
   * record's revision, because a worker's write without this comparison is always refused.
   */
  async #propose(what: string, operation: Operation): Promise<void> {
    const { key } = operation as Extract<Operation, { key: string }>
    const to = this.#cluster.records.get(key)?.modRevision ?? revision(0)
    const compare = [{ target: 'modRevision', key, is: '=', to }] as const
    const event = { kind: 'x', severity: 'info', message: '', machine: this.machine.id } as const
    const ownEvent = keyspace.events.put(
      eventRecord(this.machine.wallMs, event),
      keyspace.eventKey(this.machine.wallMs, toHex(this.#random.bytes(6))),
    )
    const transaction = this.#random.pick([
      { compare, then: [operation], otherwise: [] },
      { compare, then: [ownEvent, operation], otherwise: [] },
      { compare, then: [], otherwise: [operation] },
    ])
    const command = encodeCommand({ kind: 'transaction', transaction })
    const result = await this.#call('store.propose', { command })
    // If the record has changed in the meantime, the comparison fails and `then` is not carried out.
    const { succeeded } = result as { readonly succeeded?: boolean }
    if (succeeded === false && transaction.otherwise.length === 0) return
    throw forgeryAcceptedError(what)
  }

  async #relayHeartbeat({ id, name }: SimulatedMachine): Promise<void> {
    const bootId = this.#random.pick(['invented', this.machine.bootId])
    const silentForMs = this.#random.pick([0, 60_000])
    const heartbeat = {
      position: { run: 'stolen', sequence: 1 },
      bootId,
      memberId: 0,
      silentForMs,
    }
    await this.#call('heartbeat.relay', { heartbeats: [{ machine: id, ageMs: 0, heartbeat }] })
    throw forgeryAcceptedError(`relay a heartbeat of ${name}`)
  }

  /** Reports that a unit of another machine has failed or ended, as if this worker ran it. */
  async #reportUnit(): Promise<void> {
    const { records } = this.#cluster
    const ownUnits = new Set(this.machine.engine.all.map(({ labels }) => labels['jangada.unit']))
    const placements = [...records.placements.items.values()].filter(
      ({ value: { unit } }) =>
        records.get(keyspace.placements.key(this.machine.id, unit)) === undefined &&
        records.get(keyspace.leavingUnits.key(this.machine.id, unit)) === undefined &&
        !ownUnits.has(unit),
    )
    if (placements.length === 0) return
    const placement = this.#random.pick(placements)
    const { unit, machine, hash } = placement.value
    const claim = this.#random.pick([
      { run: runs.failed, crashLoop: 'run' },
      { run: runs.failed, final: true },
      { run: runs.none, released: true },
      { run: runs.running },
    ])
    const state = {
      v: 1,
      unit,
      machine,
      hash,
      generation: keyspace.generationOf(placement),
      runId: 1,
      containerId: '',
      image: '',
      imageDigest: '',
      restarts: 0,
      sinceMs: 0,
      message: inventedMessage,
      ...claim,
    }
    await this.#call('report.send', {
      position: { run: 'stolen', sequence: 1 },
      bootId: this.machine.bootId,
      reports: [{ kind: 'state', state }],
    })
    this.#countRefusal('unit of another')
  }

  async #callAsVoter({ id }: SimulatedMachine): Promise<void> {
    const [method, body] = this.#random.pick([
      ['heartbeat.table', {}],
      [
        'report.relay',
        {
          machine: id,
          batch: { position: { run: 'stolen', sequence: 1 }, bootId: '', reports: [] },
        },
      ],
      ['leader.transfer', { to: 1 }],
      ['ca.rotate', { force: true }],
      ['lease.list', { after: '' }],
      ['audit.last-uses', {}],
      ['store.range', { request: keyspace.tokens.range, consistency: 'local', atLeast: 0 }],
      ['enrol.renew', await this.#renewalOf(id)],
    ] as const)
    await this.#call(method, body)
    throw forgeryAcceptedError(`call ${method}`)
  }

  /** Forwards a request as if a user had sent it. The token is missing or invented. */
  async #forwardRequest(): Promise<void> {
    const [unit] = this.#random.shuffle([...this.#cluster.records.units.values])
    const [method, route, body] = this.#random.pick([
      ['POST', '/v1/tokens', { role: 'admin' }],
      ['POST', '/v1/ca/rotation', { force: true }],
      ['DELETE', '/v1/units/:name', {}],
    ] as const)
    const bearer = this.#random.pick([undefined, `${'0'.repeat(16)}.${'0'.repeat(64)}`])
    const request = {
      prefix: '',
      method,
      route,
      body,
      params: { name: unit?.name ?? 'none.service' },
      query: {},
      headers: {},
      listener: 'tls',
      address: '127.0.0.1',
      ...(bearer && { bearer }),
    }
    const calls = await this.#connect()
    const response = calls.streamingCall(
      anyStreamingCall('api.request'),
      request,
      new AbortController().signal,
    )
    const { value } = await this.#untilTimeout(response.next())
    const { status } = value as { readonly status: number }
    if (status < 400) throw forgeryAcceptedError(`${method} ${route}`)
    if (status === 401 || status === 403) this.#countRefusal('request without permissions')
  }

  /** Builds a request to renew another machine's certificate. */
  async #renewalOf(machineId: string): Promise<unknown> {
    const { crypto, clusterId } = this.#enrol
    const csrPem = await crypto.createCsr(await crypto.generateKey(), machineId)
    const item = this.#cluster.records.get(keyspace.admissions.key(machineId))
    const keyHash = (item && keyspace.admissions.read(item)?.value.keyHash) ?? ''
    const peer = { machineId, clusterId, keyHash, roleCeiling: 'voter', remoteAddress: '10.0.0.1' }
    return { request: { csrPem, addresses: ['10.0.0.1'] }, peer }
  }

  /**
   * Tries to join with a new key, but with the proof and the hardware addresses of a machine that has joined
   * before.
   */
  async #repeatAdmission(): Promise<void> {
    this.#absentMachine ??= await this.#admitAbsentMachine()
    if (this.#absentMachine === undefined) return
    const { facts, proofs } = this.#absentMachine
    const proof = this.#random.pick(proofs)
    const key = await this.#enrol.crypto.generateKey()
    const code = await this.#enrolWith(key, proof, facts)
    if (code === undefined)
      throw forgeryAcceptedError(`join with a ${proof.kind} that was used before`)
    if (refusalCodes.has(code)) this.#countRefusal('repeated admission')
  }

  /**
   * Lets a machine at the address of this worker join with a nonce, and then with a token. The attacker knows
   * the nonce and the token. Returns undefined if a request failed.
   */
  async #admitAbsentMachine(): Promise<AbsentMachine | undefined> {
    const { crypto } = this.#enrol
    const voter = this.#cluster.leader?.machine.process
    const nonceKey = await voter?.core?.enrol.clusterKeys.nonceKey().catch(() => undefined)
    const address = parseIpv4(this.machine.address)
    const uuid = parseUuid('ab5e0000000000000000000000000001')
    const mac = parseMac('52:54:00:ab:5e:01')
    if (nonceKey === undefined || voter === undefined || address === undefined || mac === undefined)
      return undefined
    const nowSeconds = Math.floor(voter.clock.wallMs() / 1000)
    const nonce = makeNonce(crypto, nonceKey, { mac, uuid, address }, nowSeconds)
    const { value } = await this.#request('/v1/tokens', { role: 'machine', uses: 1 })
    const token = parseToken(String((value as { token?: unknown } | undefined)?.token))
    if (token === undefined) return undefined
    const { id, secret } = token
    const proofs = [{ kind: 'nonce', nonce } as const, { kind: 'token', id, secret } as const]
    const facts = { name: 'absent', uuid: uuid ?? '', macs: [mac], address: this.machine.address }
    const key = await crypto.generateKey()
    for (const proof of proofs) {
      if ((await this.#enrolWith(key, proof, facts)) !== undefined) return undefined
    }
    return { facts, proofs }
  }

  /**
   * Sends a request to join the cluster. Returns the error code, or undefined when the machine was admitted or is
   * pending.
   */
  async #enrolWith(
    key: KeyPair,
    proof: EnrolRequest['proof'],
    facts: EnrolRequest['facts'],
  ): Promise<string | undefined> {
    const csrPem = await this.#enrol.crypto.createCsr(key, 'absent')
    const { status, value } = await this.#request(enrolPath, { proof, csrPem, facts })
    const { error } = (value ?? {}) as { readonly error?: { readonly code: string } }
    return status < 300 ? undefined : (error?.code ?? String(status))
  }

  /** Sends a request over TLS to a machine that may vote. */
  async #request(url: string, body: unknown): Promise<{ status: number; value?: unknown }> {
    const voters = this.#cluster.machines.filter(
      ({ spec, process, isPaused }) =>
        spec.roleCeiling === 'voter' && process?.server !== undefined && !isPaused,
    )
    const server = voters.length === 0 ? undefined : this.#random.pick(voters).process?.server
    if (server === undefined) return { status: 503 }
    const bearer = url === enrolPath ? undefined : this.#cluster.adminToken
    const client = {
      listener: 'tls' as const,
      address: this.machine.address,
      ...(bearer && { bearer }),
    }
    return this.#untilTimeout(callApi(server.api, { method: 'POST', url, body, client }))
  }

  get #enrol() {
    const core = this.machine.process?.core
    if (core === undefined) throw new Unanswered()
    return core.enrol
  }

  async #call(method: string, body: unknown): Promise<unknown> {
    const calls = await this.#connect()
    return this.#untilTimeout(calls.call(anyCall(method), body, callTimeoutMs))
  }

  /** Connects to the leader, or to any other machine while there is no leader. */
  #connect(): Promise<CallStream> {
    const core = this.machine.process?.core
    if (core === undefined) throw new Unanswered()
    const { leader, machines } = this.#cluster
    const others = machines.filter((each) => each !== this.machine)
    const receiver = leader?.machine ?? this.#random.pick(others)
    return this.#untilTimeout(core.connections.callStreamTo(receiver.id))
  }

  /**
   * Rejects after a timeout, because calls never settle by themselves once this worker's process has ended.
   */
  #untilTimeout<T>(response: Promise<T>): Promise<T> {
    const timeout = new Promise<never>((_, reject) => {
      this.#cluster.time.after(5 * callTimeoutMs, () => reject(new Unanswered()))
    })
    return Promise.race([response, timeout])
  }
}
