/** The calls that need the cluster's keys, such as enrolment. A machine that lacks these keys asks the members in turn. */
import * as Type from 'typebox'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import type { NonceRequest } from '../../core/netboot/nonce.ts'
import { registries } from '../../core/records/keyspace.ts'
import type { RegistryCredentials } from '../../ports/engine/registry-auth.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import {
  type Call,
  defineCall,
  type RequestOf,
  type ResponseOf,
  type Sent,
  unchecked,
} from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import {
  createBootNonce,
  decodeNonceRequest,
  encodeNonceRequest,
  isBootNonce,
  isUnusedBootNonce,
} from './boot-nonce.ts'
import type { EnrolContext } from './context.ts'
import { enrol } from './enrol.ts'
import { renewCertificate } from './issue.ts'
import {
  type EnrolRequest,
  enrolRequestSchema,
  type EnrolResponse,
  enrolResponseSchema,
  type RenewRequest,
  renewRequestSchema,
} from './messages.ts'
import {
  decryptRegistryLogin,
  pullsFrom,
  type RegistryLogin,
  registryLoginSchema,
} from './registries.ts'
import {
  rotateCa,
  type RotationOutcome,
  rotationOutcomeSchema,
  type RotationRequest,
  rotationRequestSchema,
} from './rotate-ca.ts'

const callTimeoutMs = 8000

const certificateSchema = Type.Object({ certificatePem: Type.String() })
const nonceSchema = Type.Refine(Type.String(), isBootNonce)
const identitySchema = Type.Object({
  keyHash: Type.String(),
  machineId: Type.String(),
  clusterId: Type.String(),
  roleCeiling: Type.Enum(['voter', 'worker']),
  remoteAddress: Type.String(),
})

const enrolCall = defineCall({
  name: 'enrol.ask',
  callers: 'all',
  request: Type.Object({ request: enrolRequestSchema, remoteAddress: Type.String() }),
  response: enrolResponseSchema,
  timeoutMs: callTimeoutMs,
})

const renewCall = defineCall({
  name: 'enrol.renew',
  callers: 'all',
  request: Type.Object({ request: renewRequestSchema, peer: identitySchema }),
  response: certificateSchema,
  timeoutMs: callTimeoutMs,
})

const rotateCaCall = defineCall({
  name: 'ca.rotate',
  callers: 'trusted',
  request: rotationRequestSchema,
  response: rotationOutcomeSchema,
  timeoutMs: callTimeoutMs,
})

const registryLoginCall = defineCall({
  name: 'registry.open',
  callers: 'all',
  request: Type.Object({ registry: Type.String() }),
  response: registryLoginSchema,
  timeoutMs: callTimeoutMs,
})

const createNonceCall = defineCall({
  name: 'boot.nonce',
  callers: 'trusted',
  // `decodeNonceRequest` checks it.
  request: unchecked<ReturnType<typeof encodeNonceRequest>>(),
  response: nonceSchema,
  timeoutMs: callTimeoutMs,
})

const checkNonceCall = defineCall({
  name: 'boot.check-nonce',
  callers: 'trusted',
  request: Type.Object({ nonce: nonceSchema }),
  response: Type.Boolean(),
  timeoutMs: callTimeoutMs,
})

/** The part of `ClusterCore` that these calls use. */
export interface KeyHoldersCore {
  readonly enrol: EnrolContext
  readonly store: StoreAccess
  readonly forwarder: Pick<Forwarder, 'callMembers'>
  readonly isThisMachineRestrictedWorker: boolean
  readonly isRestrictedWorker: (peer: PeerIdentity) => boolean
}

export class KeyHolders {
  readonly #core: KeyHoldersCore
  /**
   * Credentials by registry, with the revision of their record. The map has at most one entry for each registry
   * with credentials.
   */
  readonly #registries = new Map<string, { revision: number; login: RegistryLogin }>()

  constructor(core: KeyHoldersCore) {
    this.#core = core
  }

  handlers(): readonly Handler[] {
    const context = this.#core.enrol
    return [
      handle(enrolCall, (request, { peer }) => this.#enrolFor(peer, request)),
      handle(renewCall, (request, { peer }) => this.#renewFor(peer, request)),
      handle(rotateCaCall, (request) => rotateCa(context, request)),
      handle(registryLoginCall, ({ registry }, { peer }) => this.#openRegistryFor(peer, registry)),
      handle(createNonceCall, (body) => this.#createBootNonce(body)),
      handle(checkNonceCall, ({ nonce }) => isUnusedBootNonce(context, nonce)),
    ]
  }

  enrol(request: EnrolRequest, remoteAddress: string): Promise<EnrolResponse> {
    return this.#ask(enrolCall, { request, remoteAddress })
  }

  renew(peer: PeerIdentity, request: RenewRequest): Promise<ResponseOf<typeof renewCall>> {
    return this.#ask(renewCall, { peer, request })
  }

  rotateCa(request: RotationRequest): Promise<RotationOutcome> {
    return this.#ask(rotateCaCall, request)
  }

  /** Creates the secret with which the netbooting `machine` joins the cluster. */
  bootNonce(machine: NonceRequest): Promise<string> {
    return this.#ask(createNonceCall, encodeNonceRequest(machine))
  }

  /** Whether the machine that presents this nonce is still booting; see `isUnusedBootNonce`. */
  isUnusedBootNonce(nonce: string): Promise<boolean> {
    return this.#ask(checkNonceCall, { nonce })
  }

  /**
   * Credentials for this machine's own pulls. The voter's response is cached until the record of the registry
   * changes, so the next pull needs no voter. While the cluster is unreachable, a pull uses the cached credentials,
   * or none. The lookup does not fail, because most images need no login, and exited containers must be able to
   * restart.
   */
  readonly registryCredentials: RegistryCredentials = async (registry) => {
    const { store } = this.#core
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
    const login = await this.#ask(registryLoginCall, { registry })
    this.#registries.set(registry, { revision, login })
    return login
  }

  /** A machine without the CA's key rejects with JGD_NOT_LEADER. A former voter may still have the key. */
  #ask<Request, Response>(
    call: Call<Request, Response>,
    request: Sent<Request>,
  ): Promise<Response> {
    const { forwarder, isThisMachineRestrictedWorker } = this.#core
    return forwarder.callMembers(call, request, {
      includesThisMachine: !isThisMachineRestrictedWorker,
      isFinal: (error) =>
        !isJangadaError(error, 'JGD_NOT_LEADER') && !isJangadaError(error, 'JGD_UNREACHABLE'),
    })
  }

  #renewFor(
    caller: PeerIdentity,
    { peer, request }: RequestOf<typeof renewCall>,
  ): Promise<ResponseOf<typeof renewCall>> {
    const isOwnCertificate = caller.machineId === peer.machineId && caller.keyHash === peer.keyHash
    if (!isOwnCertificate && this.#core.isRestrictedWorker(caller)) {
      throw new JangadaError(
        'JGD_FORBIDDEN',
        'a machine that was admitted as a worker renews only its own certificate',
      )
    }
    return renewCertificate(this.#core.enrol, peer, request)
  }

  async #openRegistryFor(peer: PeerIdentity, registry: string): Promise<RegistryLogin> {
    const core = this.#core
    if (core.isRestrictedWorker(peer) && !(await pullsFrom(core.store, peer.machineId, registry))) {
      throw new JangadaError('JGD_FORBIDDEN', `no unit on this machine needs ${registry}`)
    }
    return decryptRegistryLogin(core.enrol, registry)
  }

  #enrolFor(
    peer: PeerIdentity,
    { request, remoteAddress }: RequestOf<typeof enrolCall>,
  ): Promise<EnrolResponse> {
    // A token is sufficient proof by itself. A boot nonce is valid only together with the joining machine's address,
    // which a forwarding worker could forge. So a restricted worker must not forward nonces.
    if (request.proof.kind === 'nonce' && this.#core.isRestrictedWorker(peer)) {
      throw new JangadaError(
        'JGD_FORBIDDEN',
        'a machine that was admitted as a worker may not boot others',
        {
          hint: 'start boot nodes on machines that may vote: jangada token add --voter',
        },
      )
    }
    return enrol(this.#core.enrol, request, remoteAddress)
  }

  async #createBootNonce(body: unknown): Promise<string> {
    const machine = decodeNonceRequest(body)
    if (machine === undefined)
      throw new JangadaError('JGD_BAD_REQUEST', 'the request for a nonce is invalid')
    return createBootNonce(this.#core.enrol, machine)
  }
}
