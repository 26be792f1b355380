/** The Docker client on a machine that consists of a few files, and of a socket that records new containers. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import type { Test } from 'tap'
import type { ContainerSpec, Ulimit } from '../../src/base/units/container-spec.ts'
import { dockerContainers } from '../../src/platform/docker/docker.ts'

/** The texts of `/proc/PID/status` and `/proc/PID/limits` for containerd. */
export const status = (parent: number, capabilities: string) =>
  `Name:\tcontainerd\nPPid:\t${parent}\nCapEff:\t${capabilities}\n`
export const limits = (soft: number, hard: number) =>
  `Max open files            ${soft}   ${hard}   files\n`

/** containerd has the process id 70. */
const ordinaryMachine = {
  'proc/sys/fs/nr_open': '1073741816\n',
  'proc/70/status': status(1, '000001ffffffffff'),
  'proc/70/uid_map': '         0          0 4294967295\n',
  'proc/70/limits': limits(1024, 524_288),
}

/** An engine on a machine with these files. It uses containerd's image store. */
export async function machineWith(t: Test, files: Readonly<Record<string, string>>) {
  const root = mkdtempSync(path.join(tmpdir(), 'machine-'))
  for (const [file, text] of Object.entries({ ...ordinaryMachine, ...files })) {
    mkdirSync(path.dirname(path.join(root, file)), { recursive: true })
    writeFileSync(path.join(root, file), text)
  }
  let created: ContainerSpec | undefined
  const info = {
    DockerRootDir: '/missing',
    DriverStatus: [['driver-type', 'io.containerd.snapshotter.v1']],
  }
  const respond = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    if (request.method === 'POST') created = (await json(request)) as ContainerSpec
    response.writeHead(request.method === 'POST' ? 201 : 200, { connection: 'close' })
    response.end(JSON.stringify({ ...info, Id: 'id' }))
  }
  const server = createServer((request, response) => void respond(request, response))
  const socketPath = path.join(root, 'docker.sock')
  await once(server.listen(socketPath), 'listening')
  t.teardown(() => {
    server.close()
    rmSync(root, { recursive: true })
  })
  const engine = dockerContainers({ socketPath, root, readTimeoutMs: 60_000 })
  await engine.info()
  const limitsOf = async (...Ulimits: Ulimit[]) => {
    await engine.create('app', { Image: 'app', HostConfig: { Ulimits } })
    return created?.HostConfig?.Ulimits
  }
  return { engine, limitsOf }
}
