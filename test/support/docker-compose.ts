/** Docker Compose from conda-forge. It needs `micromamba`, so only long tests and benchmarks may use it. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { runOrThrow } from '../../rack/processes/processes.ts'

/** Installs the program if it is missing, and resolves with its path. */
export async function dockerComposePath(): Promise<string> {
  const directory = path.join(import.meta.dirname, '../../.cache/docker-compose')
  const install = ['create', '-y', '-p', directory, '-c', 'conda-forge', 'docker-compose=5']
  if (!existsSync(directory)) await runOrThrow(['micromamba', ...install], { timeoutMs: 900_000 })
  return path.join(directory, 'bin/docker-compose')
}
