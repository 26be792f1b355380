/** The units of the benchmark: one large service, and many small ones. A tenth of all units is in the overlay. */
import type { LargeCluster } from './large-cluster.ts'
import { updatedLabel } from './messages.ts'

const unitsPerRequest = 5000

interface Service {
  readonly name: string
  readonly replicas: number
  readonly flags?: string
  readonly rules?: string
}

/** A tenth of its replicas is updated at a time. */
export function largeService(units: number): Service {
  const replicas = Math.min(5000, Math.floor((units * 5) / 6))
  const rules = `UpdateParallelism=${Math.ceil(replicas / 10)}\nUpdateDelay=0s`
  return { name: 'web', replicas, rules }
}

export const updatedService = (units: number): Service => ({
  ...largeService(units),
  flags: `--label ${updatedLabel}=yes`,
})

/** Each service in the overlay has a network of its own. The first also has a port, which all machines forward. */
export function allServices(units: number): readonly Service[] {
  const split = (prefix: string, total: number, each: number): Service[] =>
    Array.from({ length: Math.ceil(total / each) }, (_, at) => ({
      name: `${prefix}-${at + 1}`,
      replicas: Math.min(each, total - at * each),
    }))
  const large = largeService(units)
  const inOverlay = Math.floor(units / 10)
  return [
    large,
    ...split('batch', units - large.replicas - inOverlay, 100),
    ...split('shop', inOverlay, 20).map((service, at) => ({
      ...service,
      rules: `OverlayNetwork=${service.name}:web\nEndpointMode=vip${at === 0 ? '\nServicePort=8080:80' : ''}`,
    })),
  ]
}

const fileOf = ({ flags = '', rules = '' }: Service): string => `[Service]
Restart=always
ExecStart=/usr/bin/docker run --pull never --init ${flags} busybox:jangada

[X-Fleet]
MachineMetadata=kind=hollow
${rules}
`

/** Sends the requests of `jangada start --replace --no-block`. Rejects if the node refuses a unit. */
export async function submit(
  cluster: LargeCluster,
  services: readonly Service[],
  host = 'n1',
): Promise<void> {
  const changes = services.flatMap((service) => [
    { name: `${service.name}@.service`, file: fileOf(service), replace: true },
    ...Array.from({ length: service.replicas }, (_, at) => ({
      name: `${service.name}@${at + 1}.service`,
      desired: 'launched',
      replace: true,
    })),
  ])
  while (changes.length > 0) {
    const units = changes.splice(0, unitsPerRequest)
    const response = await cluster.request(host, '/v1/unit-changes?action=submit', { units })
    const [failure] = (JSON.parse(response) as { failed: unknown[] }).failed
    if (failure !== undefined) throw new Error(`a unit was refused: ${JSON.stringify(failure)}`)
  }
}
