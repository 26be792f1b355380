/** Describes where a benchmark ran. */
import { cpus, loadavg } from 'node:os'
import { runOrThrow } from '../../rack/processes/processes.ts'

export const commitNow = async (): Promise<string> =>
  (await runOrThrow(['git', '-C', import.meta.dirname, 'rev-parse', '--short', 'HEAD'])).trim()

/** Throws if `src` differs from the last commit, because a recorded figure must belong to its commit. */
export async function requireCommittedSources(): Promise<void> {
  const changes = await runOrThrow([
    'git',
    '-C',
    import.meta.dirname,
    'status',
    '--porcelain',
    ':/src',
  ])
  if (changes !== '') throw new Error(`commit these changes before --record:\n${changes}`)
}

export const machineNow = () => ({
  cpus: cpus().length,
  model: cpus()[0]?.model ?? '?',
  load: loadavg()[0] ?? 0,
})
