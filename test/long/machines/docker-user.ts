/**
 * Turns a host of a rack into the computer of an ordinary user who may use Docker. The host reaches only the mirrors of
 * Debian and npm, through a proxy.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import { connect, type Server } from 'node:net'
import path from 'node:path'
import { pipeline } from 'node:stream'
import { gatewayAddress } from '../../../rack/names.ts'
import { inNetwork } from '../../../rack/network/network.ts'
import type { RunResult } from '../../../rack/processes/processes.ts'
import type { Rack } from '../../../rack/rack.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { machineSources, sourceLines } from '../../../src/tools/image/apt-sources.ts'
import { installDebian } from '../../../src/tools/image/mmdebstrap.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { addNodeAndNpm } from '../stand-ins/base-images.ts'

const repository = path.join(import.meta.dirname, '../../..')
const options = { timeoutMs: 3_600_000 }
const proxyPort = 3128
export const userId = 4242
export const home = '/home/user'
/** A space and a comma, which scripts and Docker's `--mount` must quote. */
export const clone = `${home}/my work, 2/jangada`

/** Resolves with a tar of what `node:26-bookworm-slim` has: Debian's minbase, Node and npm. It is kept for the next run. */
export async function buildBaseImage(): Promise<string> {
  const tar = path.join(repository, `.cache/debian-12-node-${process.version}.tar`)
  if (existsSync(tar)) return tar
  const directory = await mkdtemp(`${tar}.`)
  const root = path.join(directory, 'root')
  const sourcesList = path.join(directory, 'sources.list')
  const { codename, sources } = await machineSources('bookworm')
  await writeFile(sourcesList, `${sourceLines(sources).join('\n')}\n`)
  // A mirror may need settings of its own.
  const dump = ['dump', 'Acquire::Check-Valid-Until', 'Acquire::Check-Date']
  const settings = (await runCommand('apt-config', dump, options)).split('\n').filter(Boolean)
  const args = [
    '--variant=minbase',
    '--include=libatomic1',
    ...settings.map((setting) => `--aptopt=${setting}`),
  ]
  const onStage = (): void => undefined
  await installDebian({ codename, root, sourcesList, args, clock: systemClock(), onStage })
  await addNodeAndNpm(root)
  await runCommand('tar', ['--create', `--file=${root}.tar`, `--directory=${root}`, '.'], options)
  await rename(`${root}.tar`, tar)
  await rm(directory, { recursive: true })
  return tar
}

const npmSetting = async (name: string): Promise<string> =>
  (await runCommand('npm', ['config', 'get', name], options)).trim()

/** Resolves with a socket that listens in the network of the rack's switch, and that this process serves. */
async function listenOnSwitch(rack: Rack): Promise<Server> {
  const script = `const server = require('node:net').createServer()
    server.listen(${proxyPort}, () => process.send('listening', server, () => process.exit()))`
  const [program = '', ...args] = inNetwork(rack.spec.switch.pid)
  const child = spawn(program, [...args, process.execPath, '--eval', script], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  const [, server] = await once(child, 'message')
  return server as Server
}

/** Starts an HTTP proxy on the rack's gateway. It relays to the mirrors of this computer, and refuses all else. */
export async function startMirrorProxy(rack: Rack): Promise<void> {
  const { sources } = await machineSources()
  const mirrors = [...sources.map(({ uri }) => uri), await npmSetting('registry')]
  const allowed = new Set(mirrors.map((uri) => new URL(uri).hostname))
  const ignore = (): void => undefined
  const proxy = createServer((incoming, outgoing) => {
    const url = URL.parse(incoming.url ?? '')
    if (url === null || !allowed.has(url.hostname)) {
      outgoing.writeHead(403).end()
      return
    }
    const upstream = request(url, { headers: incoming.headers }, (response) => {
      outgoing.writeHead(response.statusCode ?? 502, response.headers)
      pipeline(response, outgoing, ignore)
    })
    upstream.on('error', () => outgoing.destroy()).end()
  })
  proxy.on('connect', (incoming, socket) => {
    const [hostname = '', port] = (incoming.url ?? '').split(':')
    if (!allowed.has(hostname)) {
      socket.destroy()
      return
    }
    socket.write('HTTP/1.1 200 Connected\r\n\r\n')
    pipeline(socket, connect(Number(port), hostname), socket, ignore)
  })
  proxy.listen(await listenOnSwitch(rack)).unref()
}

/** Runs a script of bash as the user, in the clone. */
export type UserShell = (script: string) => Promise<RunResult>

/**
 * Gives the user a clone of the repository's last commit, and the host's engine the base image under its public name.
 * The rack must have been started in the repository, which its hosts then see.
 */
export async function addDockerUser(rack: Rack, host: string, baseImage: string) {
  const asRoot = (script: string, ...args: string[]): Promise<string> =>
    rack.sh(host, ['sh', '-ec', script, 'sh', ...args], options)
  // For a privileged container, Docker 20.10 demands every capability, even one that this computer's root lacks.
  const engine = await debianPrograms(['docker.io'], 'trixie')
  await asRoot('install "$1"/usr/sbin/* /usr/sbin; systemctl restart docker', engine)
  await asRoot('docker import "$1" node:26-bookworm-slim', baseImage)
  await asRoot('git clone --quiet --depth=1 "file://$1" "$2"', repository, clone)
  const proxy = `http://${gatewayAddress}:${proxyPort}`
  const env = [`HOME=${home}`, `http_proxy=${proxy}`, `https_proxy=${proxy}`, 'no_proxy=127.0.0.1']
  const npmrc = [`registry=${await npmSetting('registry')}`, 'update-notifier=false']
  const authorities = await npmSetting('cafile')
  if (authorities !== 'null') npmrc.push(`cafile=${authorities}`)
  await asRoot(`echo "$1" >${home}/.npmrc; chown -R ${userId}:${userId} ${home}`, npmrc.join('\n'))
  const group = (await asRoot('stat --format=%g /run/docker.sock')).trim()
  const shellWith =
    (groups: string): UserShell =>
    (script) => {
      const user = ['setpriv', `--reuid=${userId}`, `--regid=${userId}`, groups]
      const shell = ['env', `--chdir=${clone}`, ...env, 'bash', '-ec', script]
      return rack.exec(host, [...user, ...shell], options)
    }
  return { user: shellWith(`--groups=${group}`), userWithoutDocker: shellWith('--clear-groups') }
}
