/**
 * Writes the routes, backends and certificates for the managed proxies on this machine, into one file in memory. The
 * file outlives the node, and a new node replaces it only when it has read everything. So a proxy never sees a partial
 * list.
 */
import { setNewest } from '../../../base/collections/set-newest.ts'
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { utf8 } from '../../../base/encoding/bytes.ts'
import { describeError } from '../../../base/errors.ts'
import { isProxyUnit, proxyNetwork, proxyService } from '../../../base/network/proxy.ts'
import type { ContainerSpec, Mount } from '../../../base/units/container-spec.ts'
import { overlayAddressOf, subnetsContaining } from '../../../core/network/subnets.ts'
import { proxyUser, routesFile, routesText, targetsOf } from '../../../core/proxy/traefik.ts'
import { clusterSettings, hosts } from '../../../core/records/keyspace.ts'
import { pollUntil, sleep } from '../../../ports/clock.ts'
import type { SecretFiles } from '../../../ports/files/secret-files.ts'
import {
  ProxyCertificates,
  type ProxyCertificatesOptions,
} from '../../certificates/proxy-certificates.ts'
import { follow } from '../../cluster-state/follow.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { StartNotAllowed } from '../fence.ts'
import { applyEveryMs, type LocalNetworks } from './local-networks.ts'
import type { LocalProxies, LocalProxiesOptions } from './local-proxies.ts'
import { ProxyLogins, type ProxyLoginsOptions } from '../../certificates/proxy-logins.ts'
import { proxySettingsOf } from '../../../core/records/settings.ts'

/** How long a start waits for the first file, before it fails and says why. */
const firstFileMsMax = 5000
const retryMs = 1000
/** A proxy that is further behind counts as using every address. */
const versionsMax = 64

export interface ProxyRoutesOptions extends Omit<ProxyCertificatesOptions, 'onChange'> {
  readonly fetchLogin: ProxyLoginsOptions['fetchLogin']
  readonly proxyFiles: SecretFiles
  readonly plainPort: number
  readonly localProxies: LocalProxies
  readonly lastContainerList: LocalProxiesOptions['lastContainerList']
  readonly localNetworks: Pick<LocalNetworks, 'watch' | 'appliedEndpointsOf' | 'clients'>
}

export class ProxyRoutes {
  readonly #options: ProxyRoutesOptions
  readonly #task = new CoalescedTask(() => this.#update())
  /** Undefined while this machine has no proxy. */
  #inputs: ReturnType<typeof followInputs> | undefined
  /** Undefined until the first `setUnits`, so that the files of an earlier node are kept or removed. */
  #isNeeded: boolean | undefined
  #written: { readonly text: string; readonly directory: string } | undefined
  /** The containers in the last versions of the file, by ETag. */
  readonly #versions = new Map<string, readonly string[]>()
  /** The newest version, from the start of its write. `isServed`: all proxies have answered with it. */
  #newest: { readonly etag: string; isServed: boolean } | undefined
  #problem = 'the host names and certificates are not read yet'

  constructor(options: ProxyRoutesOptions) {
    this.#options = options
  }

  /** Call this with all units that are placed on this machine, or still have a container on it. */
  setUnits(units: readonly string[]): void {
    const isNeeded = units.some(isProxyUnit)
    if (isNeeded === this.#isNeeded) return
    this.#isNeeded = isNeeded
    this.#inputs?.stop.abort()
    this.#inputs = isNeeded ? followInputs(this.#options, () => this.refresh()) : undefined
    this.#task.request()
  }

  /** Call this when the kernel has new rules. */
  refresh(): void {
    if (this.#inputs !== undefined) this.#task.request()
  }

  /** Mounts the file's directory in a proxy. Rejects with `StartNotAllowed` while there is no file. */
  async addToContainer(container: ContainerSpec, unit: string): Promise<ContainerSpec> {
    if (!isProxyUnit(unit)) return container
    await pollUntil(this.#options, () => this.#written !== undefined, { msMax: firstFileMsMax })
    if (this.#written === undefined)
      throw new StartNotAllowed(`it waits for its routes: ${this.#problem}`)
    const Source = this.#written.directory
    const Target = routesFile.directory
    const Mounts: Mount[] = [{ Type: 'bind', Source, Target, ReadOnly: true }]
    return { ...container, HostConfig: { ...container.HostConfig, Mounts } }
  }

  /** The containers to which the proxies send requests, or are about to. Undefined while unknown. Never rejects. */
  async addressesInUse(): Promise<ReadonlySet<string> | undefined> {
    const { localProxies, lastContainerList } = this.#options
    const newest = this.#newest
    if (newest === undefined) return undefined
    const etags = [newest.etag]
    if (!newest.isServed) {
      if (lastContainerList() === undefined) return undefined
      const responses = await localProxies.get('/ping')
      if (responses.some((each) => each.kind === 'failed' && !each.isClosed)) return undefined
      // A proxy has no ETag until it has read its first routes.
      const served = responses.map((each) => (each.kind === 'response' ? each.etag : undefined))
      newest.isServed = served.length > 0 && served.every((each) => each === newest.etag)
      etags.push(...served.filter((each) => each !== undefined))
    }
    if (!etags.every((each) => this.#versions.has(each))) return undefined
    return new Set(etags.flatMap((each) => this.#versions.get(each) ?? []))
  }

  /** Never rejects. */
  async #update(): Promise<void> {
    const { proxyFiles, clock, log, signal } = this.#options
    if (signal.aborted) return
    try {
      if (this.#isNeeded === true) return await this.#write()
      this.#written = undefined
      await proxyFiles.remove(proxyService)
    } catch (error) {
      const cause = describeError(error)
      if (cause !== this.#problem) log.warn('cannot write the routes of the proxy', { cause })
      this.#problem = cause
      await sleep(clock, retryMs, signal)
      this.#task.request()
    }
  }

  async #write(): Promise<void> {
    const { proxyFiles, plainPort, localNetworks, clock, signal } = this.#options
    const inputs = this.#inputs
    const endpoints = localNetworks.appliedEndpointsOf(proxyNetwork)
    const own = [...localNetworks.clients.values()].findLast(({ unit }) => isProxyUnit(unit))
    const [subnet] = subnetsContaining(own ? [own.address] : [])
    const certificates = inputs?.certificates.current
    if (inputs?.hosts.revision === undefined || !certificates || !endpoints || !subnet) return
    if (!inputs.logins.isRead || inputs.settings.revision === undefined) return
    const node = `${overlayAddressOf(subnet)}:${plainPort}`
    const text = routesText({
      hosts: inputs.hosts.values.map(inputs.logins.withReadLogins),
      endpoints,
      usersOf: inputs.logins.usersOf,
      trustedRanges: proxySettingsOf(inputs.settings.get('cluster')?.value).trustedRanges,
      certificates,
      defaultCertificate: inputs.certificates.default,
      node,
    })
    const { etag, addresses } = targetsOf({ endpoints })
    setNewest(this.#versions, etag, addresses, versionsMax)
    if (etag !== this.#newest?.etag) this.#newest = { etag, isServed: false }
    if (text === this.#written?.text) return
    const file = { name: routesFile.name, bytes: utf8(text), uid: proxyUser, gid: 0, mode: 0o440 }
    // All proxies of a machine share the directory of their service.
    this.#written = { text, directory: await proxyFiles.write(proxyService, [file]) }
    await sleep(clock, applyEveryMs, signal)
  }
}

function followInputs(options: ProxyRoutesOptions, onChange: () => void) {
  const stop = new AbortController()
  const signal = AbortSignal.any([stop.signal, options.signal])
  const logins = new ProxyLogins({ ...options, signal, onChange })
  const copy = new RecordView(hosts, (): void => {
    logins.setHosts(copy.values)
    onChange()
  })
  const settings = new RecordView(clusterSettings, onChange)
  // A local read could be older than the file that the proxy already has.
  const common = { ...options, signal, consistency: 'linearizable' } as const
  void follow({ ...common, range: hosts.range, copy })
  void follow({ ...common, range: clusterSettings.range, copy: settings })
  options.localNetworks.watch([proxyNetwork], onChange, signal)
  const certificates = new ProxyCertificates({ ...options, signal, onChange })
  certificates.start()
  return { stop, hosts: copy, certificates, logins, settings }
}
