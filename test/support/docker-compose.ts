/** Docker Compose from conda-forge. It needs `micromamba`, so only long tests and benchmarks may use it. */
import path from 'node:path'
import { condaPrefix } from './conda.ts'

/** Installs the program if it is missing, and resolves with its path. */
export async function dockerComposePath(): Promise<string> {
  const directory = await condaPrefix('docker-compose', 'docker-compose=5')
  return path.join(directory, 'bin/docker-compose')
}
