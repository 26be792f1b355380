/** Prometheus' own checker, from Debian's package. The package is only unpacked, so its server does not start. */
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { debianPrograms } from '../bench/debian-programs.ts'

/** Resolves with the complaints of `promtool`: an empty string if it succeeds. */
export async function promtoolComplaints(args: readonly string[], input = ''): Promise<string> {
  const program = path.join(await debianPrograms(['prometheus'], 'bookworm'), 'usr/bin/promtool')
  const { status, stdout, stderr, error } = spawnSync(program, args, { input, encoding: 'utf8' })
  if (error !== undefined) throw error
  return status === 0 ? '' : `exit code ${status}: ${stdout}${stderr}`
}
