/** Runs `registry.ts` on hosts of a rack. */
import path from 'node:path'
import type { Rack } from '../../rack/rack.ts'
import { until } from '../../rack/until.ts'

const port = 5000
/** Each host reaches its own registry under this name. */
export const rackRegistry = `127.0.0.1:${port}`

/** From now on, each tag has the image with this version. The registry no longer knows the earlier images. */
export async function serveImages(rack: Rack, host: string, version: number): Promise<void> {
  const program = [process.execPath, path.join(import.meta.dirname, 'registry.ts')]
  // The service may not exist yet.
  await rack.exec(host, ['systemctl', 'stop', 'registry'])
  await rack.startService(host, 'registry', [...program, String(port), String(version)])
  const wait = { what: `the registry of ${host} answers`, timeoutMs: 60_000, pollMs: 250 }
  await until(rack.clock, wait, async () => {
    const { code } = await rack.exec(host, ['curl', '-s', `http://${rackRegistry}/v2/`])
    return code === 0 || undefined
  })
}
