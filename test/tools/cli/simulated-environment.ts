import { utf8 } from '../../../src/base/encoding/bytes.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { requestFrom } from '../../sim/helpers/unit-helpers.ts'

/** Commands talk to the first machine, and use the clock of the simulation. */
export const simulatedEnvironment = (cluster: SimulatedCluster): Partial<CliEnvironment> => ({
  monotonicMs: () => cluster.time.nowMs,
  sleep: (ms) => cluster.runFor(Math.max(ms, 250)),
  timeout: () => new AbortController().signal,
  openNode: () => ({
    request: async ({ method, path: url, body }) => {
      const json = body?.kind === 'json' ? JSON.parse(JSON.stringify(body.value)) : undefined
      const { status, value } = await requestFrom(cluster, cluster.machines[0]!, method, url, json)
      async function* chunks() {
        yield value instanceof Uint8Array ? value : utf8(JSON.stringify(value ?? {}))
      }
      return { status, chunks: chunks() }
    },
  }),
})
