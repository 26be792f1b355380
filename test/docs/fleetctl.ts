/** Builds `fleetctl` from fleet's last commit, with Debian's Go. Neither Debian nor npm has the program. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { runOrThrow } from '../../rack/processes/processes.ts'
import { debianPrograms } from '../bench/debian-programs.ts'
import { repository } from './pages.ts'

const origin = 'https://github.com/coreos/fleet'
const commit = '4522498327e92ffe6fa24eaa087c73e5af4adb53'
const goPath = path.join(repository, '.cache/fleet')
const checkout = path.join(goPath, 'src/github.com/coreos/fleet')
const options = { timeoutMs: 900_000 }

/** Resolves with the path of the program. The first call clones fleet, unless `checkout` exists. */
export async function buildFleetctl(): Promise<string> {
  const program = path.join(goPath, 'fleetctl')
  if (existsSync(program)) return program
  if (!existsSync(checkout)) await runOrThrow(['git', 'clone', origin, checkout], options)
  await runOrThrow(['git', '-C', checkout, 'checkout', '--quiet', commit], options)
  const debian = await debianPrograms(['golang-1.19-go', 'golang-1.19-src'], 'bookworm')
  const go = path.join(debian, 'usr/lib/go-1.19/bin/go')
  // The repository is older than Go's modules, and contains its dependencies.
  const variables = [
    'GO111MODULE=off',
    'CGO_ENABLED=0',
    `GOPATH=${goPath}`,
    `GOCACHE=${goPath}/cache`,
  ]
  const build = [go, 'build', '-o', program, 'github.com/coreos/fleet/fleetctl']
  await runOrThrow(['env', ...variables, ...build], options)
  return program
}
