/** Describes where a benchmark ran. */
import { cpus, loadavg } from 'node:os'
import { runOrThrow } from '../../rack/processes/processes.ts'

export const commitNow = async (): Promise<string> =>
  (await runOrThrow(['git', '-C', import.meta.dirname, 'rev-parse', '--short', 'HEAD'])).trim()

export const machineNow = () => ({
  cpus: cpus().length,
  model: cpus()[0]?.model ?? '?',
  load: loadavg()[0] ?? 0,
})
