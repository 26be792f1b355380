/**
 * Maintains the firewall rules that block this machine's containers from reaching Jangada's own ports on any machine of
 * the cluster. `platform/network/container-firewall.ts` writes the rules.
 */
import { CoalescedTask } from '../base/concurrency/coalesced-task.ts'
import { describeError } from '../base/errors.ts'
import { parseIpv4 } from '../base/network/ipv4.ts'
import { floatingAddresses, subnets } from '../core/records/keyspace.ts'
import type { MachineSummary } from '../core/records/summaries.ts'
import type { KernelChecks } from '../node/agent/kernel-checks.ts'
import type { KnownMachines } from '../node/cluster-state/known-machines.ts'
import { follow } from '../node/cluster-state/follow.ts'
import { RecordView } from '../node/cluster-state/record-view.ts'
import type { StoreAccess } from '../node/replica/store-access.ts'
import type { ContainerFirewallConfig } from '../platform/network/container-firewall.ts'
import { type Clock, sleep } from '../ports/clock.ts'
import { FailureWarning, type Log } from '../ports/log.ts'

export interface ContainerFirewallOptions {
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly machines: KnownMachines
  /** Each check adds rules for new networks and boot nodes, and restores those that another program has removed. */
  readonly kernelChecks: Pick<KernelChecks, 'listeners'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  /** See `applyContainerFirewall`. */
  readonly apply: (config: ContainerFirewallConfig) => Promise<boolean>
  /** The bridge interfaces of this machine's containers. Rejects while the engine does not answer. */
  readonly bridges: () => Promise<readonly string[]>
  readonly peerPort: number
  readonly servesBoot: boolean
}

/** Time between two attempts while the machines or the engine's networks are unknown. */
const retryMs = 1000

/**
 * Works until `signal` aborts. The rules stay when the node stops, because the containers
 * continue to run.
 */
export function maintainContainerFirewall(options: ContainerFirewallOptions): void {
  const { machines, clock, log, signal, apply, bridges, peerPort, servesBoot } = options
  const subnetView = new RecordView(subnets, () => undefined)
  void follow({ ...options, range: subnets.range, copy: subnetView })
  const floatingView = new RecordView(floatingAddresses, () => undefined)
  void follow({ ...options, range: floatingAddresses.range, copy: floatingView })
  const warning = new FailureWarning(log)
  let bridgeNames: readonly string[] | undefined
  const task: CoalescedTask = new CoalescedTask(async () => {
    if (signal.aborted) return
    const areRecordsKnown = machines.revision !== undefined && subnetView.revision !== undefined
    // Containers may outlive the engine, so their bridges stay protected while it does not answer.
    if (areRecordsKnown) bridgeNames = await bridges().catch(() => bridgeNames)
    if (bridgeNames === undefined) {
      await sleep(clock, retryMs, signal)
      task.request()
      return
    }
    try {
      const hasRelays = subnetView.values.some(({ relays }) => relays !== undefined)
      // A floating address may move to a boot node at any time.
      const fixed = bootNodeAddresses(machines.values)
      const floating = fixed.length === 0 ? [] : floatingView.values.map(({ address }) => address)
      const bootNodes = [...fixed, ...floating]
      const config = { bootNodes, bridges: bridgeNames, peerPort, servesBoot, hasRelays }
      if (await apply(config)) log.debug('wrote the firewall rules for containers')
      warning.succeeded()
    } catch (error) {
      const cause = describeError(error)
      const next = 'install iptables, or see "Containers" in "jangada docs boot-process"'
      warning.failed('cannot keep containers away from the ports of the cluster', { cause, next })
    }
  })
  options.kernelChecks.listeners.add(() => task.request())
  task.request()
}

function bootNodeAddresses(records: readonly MachineSummary[]): readonly string[] {
  const addresses = records.flatMap(({ status, address, bootAddresses = [] }) =>
    status === 'left' || bootAddresses.length === 0 ? [] : [address, ...bootAddresses],
  )
  return [...new Set(addresses)].filter((each) => parseIpv4(each) !== undefined).toSorted()
}
