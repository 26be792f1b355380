/** Brings the users of the routes' logins to the machines that run the managed proxy. */
import * as Type from 'typebox'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { loginFormat, loginsOf, parseUsers } from '../../base/network/logins.ts'
import { hosts, secrets } from '../../core/records/keyspace.ts'
import type { HostRecord } from '../../core/records/schemas/certificate.ts'
import { checkUnitMayUseSecret, unknownSecretError } from '../../core/trust/secret-access.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { requireProxyOn } from './proxy-certificates.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { defineCall } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { keyPartSchema, secretCallOptions } from '../secrets/calls.ts'
import { openValue } from '../secrets/secrets.ts'

const retryMs = 1000

const requestSchema = Type.Object({ host: keyPartSchema, name: keyPartSchema })
export type LoginRequest = Type.Static<typeof requestSchema>

const loginSchema = Type.Union([
  Type.Object({ users: Type.Array(Type.String()) }),
  Type.Object({ problem: Type.String() }),
])
export type Login = Type.Static<typeof loginSchema>

const openCall = defineCall({
  name: 'login.open',
  callers: 'all',
  request: requestSchema,
  response: loginSchema,
  timeoutMs: 2000,
  isPatient: true,
})

export const loginHandler = (context: EnrolContext): Handler =>
  handle(openCall, (request, { peer }) => openLogin(context, peer.machineId, request))

/** Rejects like `askForSecret`. */
export const askForLogin = (forwarder: Forwarder, request: LoginRequest): Promise<Login> =>
  forwarder.callMembers(openCall, request, secretCallOptions)

/** A secret that is no list of users never leaves the voter. */
async function openLogin(
  { store, clusterKeys }: EnrolContext,
  machineId: string,
  { host, name }: LoginRequest,
): Promise<Login> {
  await clusterKeys.requireCa()
  await requireProxyOn(store, machineId)
  const { routes = [], project } = { ...(await readLocalRecord(store, hosts, host))?.value }
  const route = routes.find(({ login }) => login === name)
  if (route === undefined)
    throw new JangadaError('JGD_FORBIDDEN', `no route of ${host} has the login ${name}`)
  const secret = (await readLocalRecord(store, secrets, name))?.value
  if (secret === undefined) return { problem: unknownSecretError(name).message }
  const refusal = checkUnitMayUseSecret({ name: route.service, project }, secret)
  if (refusal !== undefined) return { problem: refusal.message }
  const value = await openValue(clusterKeys, name, secret.sealed)
  if (value === undefined) return { problem: `the secret ${name} cannot be decrypted` }
  const users = parseUsers(fromUtf8(value))
  return users === undefined ? { problem: loginFormat } : { users }
}

export interface ProxyLoginsOptions {
  /** Asks the voters: `ClusterCore.fetchLogin`. */
  readonly fetchLogin: (request: LoginRequest) => Promise<Login>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly onChange: () => void
}

interface LoginUse {
  /** `HOST/SECRET`. */
  readonly key: string
  readonly name: string
  readonly record: HostRecord
}

const usesOf = (record: HostRecord): LoginUse[] =>
  loginsOf(record.routes).map((name) => ({ key: `${record.host}/${name}`, name, record }))

/** While no voter answers, it keeps the last users. */
export class ProxyLogins {
  readonly #options: ProxyLoginsOptions
  readonly #task = new CoalescedTask(() => this.#update())
  /** By `HOST/SECRET`. Invariant: a login is at least as new as its `loginsVersion`. */
  readonly #opened = new Map<string, { login: Login; loginsVersion: string | undefined }>()
  #hosts: readonly HostRecord[] = []
  /** By host name: the last records whose logins are all in `#opened`. */
  #read: ReadonlyMap<string, HostRecord> | undefined
  /** The keys of the logins whose last fetch has failed, the latest failure last. */
  #failed: readonly string[] = []

  constructor(options: ProxyLoginsOptions) {
    this.#options = options
  }

  setHosts(records: readonly HostRecord[]): void {
    this.#hosts = records
    this.#task.request()
  }

  /** Whether all logins were read once. The proxy should keep its earlier ones until then. */
  get isRead(): boolean {
    return this.#read !== undefined
  }

  /** A login replaces another one only when its users are here, so that the route does not close in between. */
  readonly withReadLogins = (record: HostRecord): HostRecord => ({
    ...record,
    newestLogins: this.#read?.get(record.host)?.newestLogins ?? [],
  })

  readonly usersOf = (host: string, name: string): readonly string[] | undefined => {
    const login = this.#opened.get(`${host}/${name}`)?.login
    return login && 'users' in login ? login.users : undefined
  }

  /** A pass ends at its first failure, so that voters in trouble get one request a second. That login then comes last. */
  async #update(): Promise<void> {
    const { clock, log, signal } = this.#options
    const records = this.#hosts
    const missing = records.flatMap(usesOf).filter((use) => !this.#has(use))
    const ranks = new Map(this.#failed.map((key, rank) => [key, rank]))
    const rankOf = ({ key }: LoginUse): number => ranks.get(key) ?? -1
    const ordered = missing.toSorted((a, b) => rankOf(a) - rankOf(b))
    for (const use of ordered) {
      if (signal.aborted) return
      try {
        await this.#open(use)
      } catch (error) {
        log.debug('cannot read the login of a route', {
          login: use.key,
          cause: describeError(error),
        })
        const others = ordered.filter((each) => each !== use && ranks.has(each.key))
        this.#failed = [...others, use].map(({ key }) => key)
        this.#publish(records)
        await sleep(clock, retryMs, signal)
        this.#task.request()
        return
      }
    }
    this.#failed = []
    this.#publish(records)
  }

  #has({ key, record }: LoginUse): boolean {
    const known = this.#opened.get(key)
    return known !== undefined && known.loginsVersion === record.loginsVersion
  }

  /** A host name that lacks a login keeps its earlier record, and that record's users. */
  #publish(records: readonly HostRecord[]): void {
    const isComplete = (record: HostRecord): boolean =>
      usesOf(record).every((use) => this.#has(use))
    if (this.#read === undefined && !records.every(isComplete)) return
    const read = records.flatMap((each) =>
      isComplete(each) ? each : (this.#read?.get(each.host) ?? []),
    )
    this.#read = new Map(read.map((each) => [each.host, each]))
    const used = new Set([...records, ...read].flatMap(usesOf).map(({ key }) => key))
    for (const key of this.#opened.keys()) if (!used.has(key)) this.#opened.delete(key)
    if (!this.#options.signal.aborted) this.#options.onChange()
  }

  async #open({ key, name, record: { host, loginsVersion } }: LoginUse): Promise<void> {
    const { fetchLogin, log } = this.#options
    const login = await fetchLogin({ host, name })
    if ('problem' in login)
      log.warn('a route answers 503, because its login is unusable', {
        host,
        name,
        cause: login.problem,
      })
    this.#opened.set(key, { login, loginsVersion })
  }
}
