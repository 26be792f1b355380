/** Nomad on the hosts of a rack, with its default timeouts and without TLS. */
import { sleep } from '../../src/ports/clock.ts'
import { hostNames } from '../../rack/demo/expected-state.ts'
import { cutPowerAndWait } from '../../rack/demo/failover.ts'
import { containersOn, isRunning } from '../../rack/demo/view.ts'
import type { Rack } from '../../rack/rack.ts'
import { until } from '../../rack/until.ts'
import { condaPrefix } from '../support/conda.ts'
import type { Progress } from './benchmark.ts'
import type { PeerCut } from './failover-swarm.ts'

const serverCount = 3
const containerCount = 6
/** A new leader gives each client five minutes for its first heartbeat (`failover_heartbeat_ttl`). */
const timeoutMs = 420_000

export const nomadProgram = async (): Promise<string> =>
  `${await condaPrefix('nomad', 'nomad=1.11.3')}/bin/nomad`

/** Every host is a client, and the first three are servers too. Resolves when all clients are ready. */
export async function startNomad(rack: Rack): Promise<void> {
  const servers = rack.spec.hosts.slice(0, serverCount).map(({ address }) => address)
  for (const { name, address } of rack.spec.hosts) {
    const config = {
      name,
      data_dir: '/var/lib/nomad',
      disable_update_check: true,
      advertise: { http: address, rpc: address, serf: address },
      consul: { auto_advertise: false, server_auto_join: false, client_auto_join: false },
      server: {
        enabled: servers.includes(address),
        bootstrap_expect: serverCount,
        server_join: { retry_join: servers, retry_interval: '1s' },
      },
      client: {
        enabled: true,
        servers,
        network_interface: 'eth0',
        options: { 'fingerprint.denylist': 'env_aws,env_gce,env_azure,env_digitalocean' },
      },
      plugin: [{ docker: [{ config: [{ gc: [{ image: false }] }] }] }],
    }
    const file = '/var/lib/nomad.json'
    await rack.sh(name, ['tee', file], { input: JSON.stringify(config) })
    await rack.startService(name, 'nomad', [await nomadProgram(), 'agent', '-config', file])
  }
  await untilReady(rack)
}

async function untilOutput<T>(rack: Rack, words: string, read: (text: string) => T | undefined) {
  const argv = [await nomadProgram(), ...words.split(' ')]
  const errorDetails = () => rack.logs('n1', 'nomad', 20)
  const wait = { what: `nomad ${words}`, timeoutMs: 120_000, pollMs: 1000, errorDetails }
  return until(rack.clock, wait, async () => read((await rack.exec('n1', argv)).stdout))
}

async function untilReady(rack: Rack): Promise<void> {
  const has = (pattern: RegExp, count: number) => (text: string) =>
    text.match(pattern)?.length === count || undefined
  await untilOutput(rack, 'node status', has(/ ready$/gm, rack.spec.hosts.length))
  await untilOutput(rack, 'operator raft list-peers', has(/ true /g, serverCount))
}

export const nomadLeader = (rack: Rack): Promise<string> =>
  untilOutput(rack, 'operator raft list-peers', (text) => /^(\w+)\..* leader /m.exec(text)?.[1])

/** The rack identifies containers by Jangada's label. */
const jobFile = `job "bench" {
  group "bench" {
    count = ${containerCount}
    task "sleep" {
      driver       = "docker"
      kill_timeout = "1s"
      config {
        image  = "busybox:jangada"
        args   = ["sleep", "100000"]
        labels = { "jangada.unit" = "nomad\${NOMAD_ALLOC_INDEX}" }
      }
      resources {
        cpu    = 20
        memory = 32
      }
    }
  }
}`

/** Cuts the power of a host with six containers: of a follower and of the leader in turn. Stop Jangada's nodes first. */
export async function nomadCuts(rack: Rack, cuts: number, progress: Progress): Promise<PeerCut[]> {
  await startNomad(rack)
  const hosts = hostNames(rack)
  const nomad = await nomadProgram()
  const untilRunning = (on: readonly string[], count: number) =>
    until(rack.clock, { what: `${count} containers run`, timeoutMs, pollMs: 500 }, async () => {
      const running = (await containersOn(rack, on)).filter(isRunning)
      return running.length === count ? running.map(({ unit }) => unit) : undefined
    })
  const outcomes: PeerCut[] = []
  for (let cut = 1; cut <= cuts; cut += 1) {
    const role = cut % 2 === 0 ? 'leader' : 'follower'
    const leader = await nomadLeader(rack)
    const victim = hosts.findLast((host) => (host === leader) === (role === 'leader')) ?? ''
    const others = hosts.filter((host) => host !== victim)
    const setEligibility = (flag: string) =>
      Promise.all(
        others.map((host) => rack.sh(host, [nomad, 'node', 'eligibility', '-self', flag])),
      )
    await setEligibility('-disable')
    await rack.sh('n1', [nomad, 'job', 'run', '-'], { input: jobFile, timeoutMs })
    const units = await untilRunning([victim], containerCount)
    await setEligibility('-enable')
    await sleep(rack.clock, 2000)
    const outcome = await cutPowerAndWait(rack, victim, others, units, undefined, { timeoutMs })
    const lastStartedMs = outcome.replacements.at(-1)?.afterMs ?? NaN
    progress(`Nomad, cut ${cut} of ${cuts}: ${role}: ${(lastStartedMs / 1000).toFixed(2)} s`)
    outcomes.push({ victim, role, lost: units.length, lastStartedMs })
    await rack.powerOn(victim)
    await rack.hostUp(victim)
    await untilReady(rack)
    await rack.sh('n1', [nomad, 'job', 'stop', '-purge', '-detach', 'bench'])
    await untilRunning(hosts, 0)
  }
  for (const host of hosts) await rack.stopService(host, 'nomad')
  return outcomes
}
