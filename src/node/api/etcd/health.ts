/** etcd's health checks: `/health`, `/livez` and `/readyz`. None needs a credential. */
import { clusterSettings } from '../../../core/records/keyspace.ts'
import type { Consistency } from '../../replica/store-access.ts'
import {
  type EtcdContext,
  type HttpRequest,
  type HttpResponse,
  jsonResponse,
  textResponse,
} from './exchange.ts'

const canRead = ({ store }: EtcdContext, consistency: Consistency): Promise<boolean> =>
  store.range({ key: clusterSettings.key('cluster'), keysOnly: true }, consistency).then(
    () => true,
    () => false,
  )

/** As in etcd, a node is healthy if a linearizable read succeeds. */
export async function checkHealth(context: EtcdContext): Promise<HttpResponse> {
  const isHealthy = await canRead(context, 'linearizable')
  return jsonResponse(isHealthy ? 200 : 503, { health: String(isHealthy) })
}

/** Each check is a read. A member with damaged data sets it aside, so whatever it can read is not corrupt. */
const checks: readonly { probes: string[]; name: string; read: Consistency }[] = [
  { probes: ['/readyz'], name: 'data_corruption', read: 'local' },
  { probes: ['/livez', '/readyz'], name: 'serializable_read', read: 'local' },
  { probes: ['/readyz'], name: 'linearizable_read', read: 'linearizable' },
]

/** Answers `/livez` and `/readyz`, and single checks such as `/readyz/linearizable_read`. Undefined for other paths. */
export async function probe(
  context: EtcdContext,
  { path, query }: HttpRequest,
): Promise<HttpResponse | undefined> {
  const selected = checks.filter(({ probes, name }) =>
    probes.some((each) => path === each || path === `${each}/${name}`),
  )
  if (selected.length === 0) return undefined
  const options = new URLSearchParams(query)
  let report = ''
  for (const { name, read } of selected) {
    if (options.has('exclude', name)) continue
    const hasPassed = await canRead(context, read)
    report += hasPassed ? `[+]${name} ok\n` : `[-]${name} failed: etcdserver: no leader\n`
  }
  if (report.includes('[-]')) return textResponse(503, report)
  return textResponse(200, `${options.has('verbose') ? report : ''}ok`)
}
