/**
 * A single-machine cluster that other machines can join. It has the real store, real keys and a real TLS server.
 */
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import type { Test } from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { machineId, type MachineId } from '../../../src/base/ids.ts'
import { makeNonce } from '../../../src/core/netboot/nonce.ts'
import { parseMac, parseUuid } from '../../../src/core/netboot/hardware.ts'
import { parseIpv4 } from '../../../src/base/network/ipv4.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { EventRecord } from '../../../src/core/records/schemas/event.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { EnrolContext } from '../../../src/node/enrol/context.ts'
import { readEvents } from '../../../src/node/cluster-state/events.ts'
import { enrol } from '../../../src/node/enrol/enrol.ts'
import { createCluster, type InitOutcome } from '../../../src/node/enrol/init.ts'
import type { JoinDeps } from '../../../src/node/enrol/join.ts'
import { enrolPath, isEnrolRequest, type MachineFacts } from '../../../src/node/enrol/messages.ts'
import { RefusalLog } from '../../../src/node/enrol/refusals.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { nodeCrypto } from '../../../src/platform/crypto/crypto.ts'
import { kernelEntropy } from '../../../src/platform/crypto/entropy.ts'
import { nodePinnedHttps } from '../../../src/platform/http/pinned-https.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import type { Log } from '../../../src/ports/log.ts'
import { reusedIdentity } from '../../support/reused-identity.ts'
import { localStore, type LocalAccess } from '../boot/local-store.ts'

export const silent: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => silent,
}

export const crypto = nodeCrypto()
export const entropy = kernelEntropy()
const founderFacts: MachineFacts = {
  name: 'founder',
  uuid: '',
  macs: ['52:54:00:00:00:01'],
  address: '127.0.0.1',
}

export interface Cluster {
  readonly init: InitOutcome
  readonly context: EnrolContext
  readonly access: LocalAccess
  /** Shifts the cluster's wall clock. */
  readonly shiftWall: (byMs: number) => void
  readonly events: () => Promise<EventRecord[]>
  /** The bodies of all requests that reached the server. They show what an impostor would learn. */
  readonly received: string[]
  readonly port: number
}

/**
 * `admission`: see docs/how-to/boot.md. With `sticky`, an operator admits each machine once. Clusters with the same `name`
 * have the same keys.
 */
export async function makeCluster(
  t: Test,
  admission: 'sticky' | 'approve' | 'auto' = 'sticky',
  name = 'enrolment',
): Promise<Cluster> {
  const { clock, shiftWall } = shiftingClock()
  const { access } = localStore()
  const founder = machineId('f'.repeat(32))
  const settings = { voters: 3, admission, status: 'full', featureLevel: 1 } as const
  const init = await createCluster(
    { ...reusedIdentity(name), clock },
    { machineId: founder, facts: founderFacts, settings },
  )
  await access.transact({ compare: [], then: init.operations, otherwise: [] })
  const key = await crypto.importKey(init.files.privateKeyPem)
  const context: EnrolContext = {
    clusterId: init.clusterId,
    machineId: founder,
    store: access,
    crypto,
    clock,
    entropy,
    clusterKeys: new ClusterKeys({ machineId: founder, key, store: access, crypto }),
    refusals: new RefusalLog({ store: access, clock, entropy, log: silent }),
  }
  const received: string[] = []
  const port = await startServer(t, context, init, received)
  const events = async (): Promise<EventRecord[]> => (await readEvents(access, 100)).events
  return { init, context, access, shiftWall, events, received, port }
}

function shiftingClock(): { clock: Clock; shiftWall: (byMs: number) => void } {
  const realClock = systemClock()
  let shiftMs = 0
  const clock: Clock = {
    monotonicMs: () => realClock.monotonicMs(),
    wallMs: () => realClock.wallMs() + shiftMs,
    after: (delayMs, fire) => realClock.after(delayMs, fire),
    atEndOfLoopTurn: (fire) => realClock.atEndOfLoopTurn(fire),
  }
  return {
    clock,
    shiftWall: (byMs) => {
      shiftMs += byMs
    },
  }
}

/** Serves `POST /v1/enrol` over TLS 1.3. The certificate chain consists of the leaf and the CA. */
function startServer(
  t: Test,
  context: EnrolContext,
  { files }: InitOutcome,
  received: string[],
): Promise<number> {
  const respond = async (path: string | undefined, text: string, from: string) => {
    const body: unknown = JSON.parse(text)
    if (path !== enrolPath || !isEnrolRequest(body)) {
      throw new JangadaError('JGD_BAD_REQUEST', 'not an enrolment')
    }
    return enrol(context, body, from)
  }
  const server = createServer(
    {
      key: files.privateKeyPem,
      cert: files.certificatePem + files.caCertificatePem,
      minVersion: 'TLSv1.3',
    },
    (request, response) => {
      let text = ''
      request.setEncoding('utf8')
      request.on('data', (part: string) => {
        text += part
      })
      request.on('end', () => {
        received.push(text)
        respond(request.url, text, request.socket.remoteAddress ?? '').then(
          (value) => {
            response.writeHead(value.state === 'pending' ? 202 : 200)
            response.end(JSON.stringify(value))
          },
          (error: unknown) => {
            const codedError = error instanceof JangadaError ? error : undefined
            response.writeHead(codedError?.status ?? 500)
            const unknown = { code: 'JGD_INTERNAL', message: String(error) }
            response.end(JSON.stringify({ error: codedError?.toBody() ?? unknown }))
          },
        )
      })
    },
  )
  t.teardown(() => server.close())
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => resolve((server.address() as AddressInfo).port))
  })
}

export const joinDeps: JoinDeps = {
  https: nodePinnedHttps(),
  crypto,
  // A machine that waits for its admission asks again every two seconds. This clock's timers are 20 times faster.
  clock: { ...systemClock(), after: (delayMs, fire) => systemClock().after(delayMs / 20, fire) },
  entropy,
}

/** The facts of an ordinary machine. Each `n` gives a different machine. */
export function factsOf(n: number): MachineFacts {
  const hex = n.toString(16).padStart(2, '0')
  return {
    name: `machine-${n}`,
    uuid: `4c4c4544-0042-3510-8051-b7c04f4d37${hex}`,
    macs: [`52:54:00:12:34:${hex}`],
    address: '127.0.0.1',
  }
}

export const idOf = (facts: MachineFacts): MachineId => machineId(facts.uuid.replaceAll('-', ''))

/** The nonce that a boot node of the cluster puts on the machine's kernel command line. */
export async function nonceFor(
  cluster: Cluster,
  facts: MachineFacts,
  mayChangeLink = false,
): Promise<string> {
  const key = await cluster.context.clusterKeys.nonceKey()
  const mac = parseMac(facts.macs[0] ?? '')
  const address = parseIpv4(facts.address)
  if (key === undefined || mac === undefined || address === undefined) throw new Error('no nonce')
  const claims = { mac, uuid: parseUuid(facts.uuid), address, mayChangeLink }
  return makeNonce(crypto, key, claims, cluster.context.clock.wallMs() / 1000)
}

/** Writes the machine record that the agent and the liveness controller would write. */
export async function recordMachine(
  cluster: Cluster,
  facts: MachineFacts,
  keyHash: string,
  status: MachineRecord['status'],
  more: Partial<MachineRecord> = {},
): Promise<void> {
  const id = more.id ?? idOf(facts)
  const record: MachineRecord = {
    v: 1,
    id,
    name: facts.name,
    address: facts.address,
    keyHash,
    metadata: {},
    status,
    statusSinceMs: 1,
    bootId: '',
    cpus: 1,
    memoryBytes: 1,
    roleCeiling: 'worker',
    durable: false,
    version: '0',
    featureLevel: 1,
    architecture: 'amd64',
    liveRestore: true,
    ...more,
  }
  const then = [keyspace.machines.put(record, id)]
  await cluster.access.transact({ compare: [], then, otherwise: [] })
}

/** Deletes the admission of a machine, as its removal does. */
export async function revoke({ store }: EnrolContext, id: MachineId): Promise<void> {
  const then = [{ kind: 'delete', key: keyspace.admissions.key(id) } as const]
  await store.transact({ compare: [], then, otherwise: [] })
}
