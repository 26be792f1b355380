/** Three Nomad servers, and clients with the mock driver. All run on one host, and use mutual TLS among themselves. */
import type { Rack } from '../../../rack/rack.ts'
import { orUndefined, until } from '../../../rack/until.ts'
import { nomadProgram } from '../nomad.ts'
import { withRack } from '../rack.ts'
import { usageOfService } from '../scale/usage.ts'
import { type Cost, costOf, type Workload } from './meter.ts'

const host = 'n1'
const directory = '/var/lib/nomad'
/** Agents have numbers. The others are clients. */
const servers = [0, 1, 2]
const portsOf = (agent: number) => ({ http: 5000 + agent, rpc: 6000 + agent, serf: 7000 + agent })
const addressOf = (agent: number, port: 'http' | 'rpc' | 'serf'): string =>
  `127.0.0.1:${portsOf(agent)[port]}`

const roles = {
  server: {
    enabled: true,
    bootstrap_expect: servers.length,
    default_scheduler_config: { scheduler_algorithm: 'spread' },
    server_join: {
      retry_join: servers.map((each) => addressOf(each, 'serf')),
      retry_interval: '1s',
    },
  },
  client: {
    enabled: true,
    servers: servers.map((each) => addressOf(each, 'rpc')),
    network_interface: 'eth0',
    cpu_total_compute: 40_000,
    gc_max_allocs: 10_000,
    gc_disk_usage_threshold: 100,
    gc_inode_usage_threshold: 100,
    options: {
      'driver.allowlist': 'mock_driver',
      'fingerprint.denylist': 'env_aws,env_gce,env_azure,env_digitalocean,consul,vault',
    },
  },
}

function configOf(agent: number): object {
  const role = servers.includes(agent) ? 'server' : 'client'
  return {
    name: `agent-${agent}`,
    data_dir: `${directory}/${agent}`,
    disable_update_check: true,
    log_level: role === 'server' ? 'info' : 'warn',
    ports: portsOf(agent),
    advertise: { http: '127.0.0.1', rpc: '127.0.0.1', serf: '127.0.0.1' },
    limits: { rpc_max_conns_per_client: 0 },
    consul: { auto_advertise: false, server_auto_join: false, client_auto_join: false },
    tls: {
      rpc: true,
      verify_server_hostname: true,
      ca_file: `${directory}/nomad-agent-ca.pem`,
      cert_file: `${directory}/global-${role}-nomad.pem`,
      key_file: `${directory}/global-${role}-nomad-key.pem`,
    },
    [role]: roles[role],
  }
}

const jobFile = (count: number, version: number): string => `job "web" {
  group "web" {
    count = ${count}
    ephemeral_disk { size = 10 }
    update {
      max_parallel     = ${Math.ceil(count / 10)}
      health_check     = "task_states"
      min_healthy_time = "1s"
    }
    task "web" {
      driver = "mock_driver"
      config { run_for = "10h" }
      env { VERSION = "${version}" }
      logs {
        disabled      = true
        max_files     = 1
        max_file_size = 1
      }
      resources {
        cpu    = 20
        memory = 16
      }
    }
  }
}`

export function nomadCosts(workload: Workload): Promise<Record<'start' | 'update', Cost>> {
  return withRack({ hosts: 1 }, async (rack) => {
    await startAgents(rack, workload.machines)
    const leader = await leaderOf(rack)
    const run = [await nomadProgram(), 'job', 'run', '-detach']
    const readLeader = () => usageOfService(rack, host, `nomad-${leader}`)
    const deploy = async (version: number): Promise<void> => {
      const input = jobFile(workload.units, version)
      await rack.sh(host, [...run, `-address=http://${addressOf(leader, 'http')}`, '-'], { input })
      await untilAnswer<{ JobVersion: number; Status: string } | null>(
        rack,
        'job/web/deployment',
        (deployment) => deployment?.JobVersion === version && deployment.Status === 'successful',
      )
    }
    const start = await costOf(workload, readLeader, () => deploy(0))
    const update = await costOf(workload, readLeader, () => deploy(1))
    if ((await leaderOf(rack)) !== leader) throw new Error("Nomad's leader has changed")
    return { start, update }
  })
}

/** Without root, a client makes no cgroups and no mounts for its allocations. */
async function startAgents(rack: Rack, clients: number): Promise<void> {
  const nomad = await nomadProgram()
  const script = `mkdir ${directory}; cd ${directory}; cp "$0" nomad
    ./nomad tls ca create
    ./nomad tls cert create -server
    ./nomad tls cert create -client
    chown -R nobody .`
  await rack.sh(host, ['sh', '-ec', script, nomad])
  const command = ['/usr/bin/setpriv', '--reuid=nobody', `${directory}/nomad`, 'agent', '-config']
  for (let agent = 0; agent < servers.length + clients; agent += 1) {
    if (agent === servers.length) await leaderOf(rack)
    const file = `${directory}/${agent}.json`
    await rack.sh(host, ['tee', file], { input: JSON.stringify(configOf(agent)) })
    await rack.startService(host, `nomad-${agent}`, [...command, file])
  }
  await untilAnswer<{ Status: string }[]>(
    rack,
    'nodes',
    (nodes) => nodes.filter(({ Status }) => Status === 'ready').length === clients,
  )
}

async function leaderOf(rack: Rack): Promise<number> {
  const address = await untilAnswer<string>(rack, 'status/leader', (each) => each !== '')
  return servers.findIndex((each) => addressOf(each, 'rpc') === address)
}

function untilAnswer<T>(rack: Rack, path: string, isWanted: (answer: T) => boolean): Promise<T> {
  const argv = ['busybox', 'wget', '-qO-', `http://${addressOf(0, 'http')}/v1/${path}`]
  const errorDetails = () => rack.logs(host, 'nomad-0', 20)
  const wait = { what: `Nomad's ${path}`, timeoutMs: 300_000, pollMs: 1000, errorDetails }
  return until(rack.clock, wait, async () => {
    const text = await orUndefined(rack.sh(host, argv))
    if (text === undefined) return undefined
    const answer = JSON.parse(text) as T
    return isWanted(answer) ? answer : undefined
  })
}
