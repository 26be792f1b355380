/**
 * Collects what a bug report needs. The bundle has no secrets because it has only what is listed here: responses as the
 * scope `monitor` gets them, the settings, and the listed fields of the log. Add nothing that can quote a unit file, a
 * value of the store or the output of a container.
 */
import { concat, fromUtf8 } from '../../../base/encoding/bytes.ts'
import { isJangadaError } from '../../../base/errors.ts'
import type { ChecksResponse } from '../../../node/api/cluster/checks.ts'
import type { GlobalArguments } from '../command.ts'
import { openNode } from '../node-client.ts'

/** These, and all numbers. Not `cause`: an error of the engine can quote a container's command line. */
const logFields = [
  'time',
  'level',
  'message',
  'code',
  'condition',
  'unit',
  'machine',
  'role',
  'version',
]
/** The lines in which systemd reports on the service, and the frames of a stack trace. */
const plainLogLine = /^(?:jangada\.service: |\s+at .*:\d+:\d+\)?$)/

/** A part that cannot be read has the code of the error instead. `isLocal`: this machine belongs to the cluster. */
export async function collectBundle(
  args: GlobalArguments,
  checks: ChecksResponse,
  isLocal: boolean,
): Promise<object> {
  const { environment } = args
  const node = openNode(args)
  const bundle: Record<string, unknown> = {
    created: new Date(environment.wallMs()).toISOString(),
    client: environment.version,
    ...checks,
  }
  for (const [name, read] of Object.entries({
    version: () => node.getVersion(),
    status: () => node.getStatus({ redact: true }),
    machines: () => node.listMachines(),
    quorum: () => node.getQuorum(),
    settings: async () =>
      Object.fromEntries(
        (await node.listSettings()).settings.map((each) => [each.name, each.value]),
      ),
    events: () => node.listEvents({ redact: true, limit: 1000 }),
    alerts: () => node.listAlerts({ redact: true }),
    metrics: async () => readLines(await node.getMachineMetrics((await node.getNode()).machineId)),
    log: async () => (isLocal ? (await environment.readServiceLog()).flatMap(allowedPart) : []),
  })) {
    bundle[name] = await read().catch((error: unknown) => {
      if (!isJangadaError(error) || environment.signal.aborted) throw error
      return { error: error.code }
    })
  }
  return bundle
}

async function readLines(chunks: AsyncIterable<Uint8Array>): Promise<string[]> {
  const parts: Uint8Array[] = []
  for await (const chunk of chunks) parts.push(chunk)
  return fromUtf8(concat(parts)).split('\n')
}

function allowedPart(line: string): unknown[] {
  if (!line.startsWith('{"level":')) return plainLogLine.test(line) ? [line] : []
  try {
    const fields = Object.entries(JSON.parse(line) as object)
    const allowed = fields.filter(
      ([name, value]) => logFields.includes(name) || typeof value === 'number',
    )
    return [Object.fromEntries(allowed)]
  } catch {
    return []
  }
}
