/** Programs from conda-forge. They need `micromamba`, so only long tests and benchmarks may use them. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { runOrThrow } from '../../rack/processes/processes.ts'

/** Installs the packages into `.cache/NAME` if that is missing. Resolves with this directory, which a rack's hosts see. */
export async function condaPrefix(name: string, ...packages: string[]): Promise<string> {
  const directory = path.join(import.meta.dirname, '../../.cache', name)
  const install = ['create', '-y', '-p', directory, '-c', 'conda-forge', ...packages]
  if (!existsSync(directory)) await runOrThrow(['micromamba', ...install], { timeoutMs: 900_000 })
  return directory
}
