/** Traefik from conda-forge. It needs `micromamba`, so only long tests and benchmarks may use it. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { connect } from 'node:tls'
import { accessLogFile } from '../../src/core/proxy/access-log.ts'
import {
  healthAddress,
  proxyUnitFile,
  routesFile,
  type RoutesInput,
  routesText,
} from '../../src/core/proxy/traefik.ts'
import { proxySettingsOf } from '../../src/core/records/settings.ts'
import { nodeCrypto } from '../../src/platform/crypto/crypto.ts'
import { condaPrefix } from './conda.ts'
import type { ProxySettings } from '../../src/base/network/proxy.ts'

/** The newest one on conda-forge, which is older than the default of `proxy-image`. */
const version = '3.7.1'
export const testedProxyImage = `traefik:v${version}`

/** Resolves with the directory of the program. */
export const installTraefik = async (): Promise<string> =>
  `${await condaPrefix(`traefik-${version}`, `traefik=${version}`)}/bin`

export async function selfSignedCertificate() {
  const crypto = nodeCrypto()
  const key = await crypto.generateKey()
  const validity = { notBeforeMs: Date.UTC(2020, 0), notAfterMs: Date.UTC(9999, 11, 31) }
  const certificatePem = await crypto.createSelfSignedCertificate(key, validity)
  return { certificatePem, keyPem: key.privateKeyPem }
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}

/** Runs Traefik on the loopback address, with the options of the cluster's proxy. */
export async function startTraefik(settings: Partial<ProxySettings> = {}) {
  const directory = mkdtempSync(path.join(tmpdir(), 'traefik-'))
  const file = path.join(directory, routesFile.name)
  const port = await freePort()
  const privateAddress = `127.0.0.1:${await freePort()}`
  const unitFile = proxyUnitFile({
    ...proxySettingsOf(undefined),
    image: testedProxyImage,
    ...settings,
  })
  const options = unitFile
    .slice(unitFile.indexOf(testedProxyImage))
    .replace(routesFile.directory, directory)
    .replace(accessLogFile.directory, directory)
    .replace('address=:8443', `address=127.0.0.1:${port}`)
    .replace(`address=${healthAddress}`, `address=${privateAddress}`)
    .replaceAll(/address=\S*:808\d\b/g, 'address=127.0.0.1:0')
    .match(/--\S+/g)
  writeFileSync(file, '{}')
  const child = spawn(`${await installTraefik()}/traefik`, options ?? [], { stdio: 'ignore' })
  let loads = 0

  /** Sends a request, with any certificate. Resolves with the status, and the fingerprint of the certificate. */
  async function ask(host: string): Promise<{ status: number; fingerprint: string }> {
    const socket = connect({ host: '127.0.0.1', port, servername: host, rejectUnauthorized: false })
    try {
      await once(socket, 'secureConnect')
      const fingerprint = socket.getPeerCertificate().fingerprint256
      socket.write(`GET / HTTP/1.1\r\nHost: ${host}\r\n\r\n`)
      const [head] = (await once(socket, 'data')) as [Buffer]
      return { status: Number(head.toString().split(' ')[1]), fingerprint }
    } finally {
      socket.destroy()
    }
  }

  /** Adds a new host name to the routes, and resolves when Traefik knows it. Asks every `everyMs`. */
  async function load(input: Omit<RoutesInput, 'node'>, everyMs = 100): Promise<void> {
    loads += 1
    const host = `load-${loads}.invalid`
    const hosts = [...input.hosts, { v: 1, host, service: 'none.service' } as const]
    writeFileSync(`${file}.new`, routesText({ ...input, hosts, node: '127.0.0.1:1' }))
    renameSync(`${file}.new`, file)
    const signal = AbortSignal.timeout(120_000)
    do await setTimeout(everyMs, undefined, { signal })
    while ((await ask(host).catch(() => undefined))?.status !== 503)
  }

  async function stop(): Promise<void> {
    if (child.kill('SIGKILL')) await once(child, 'exit')
    rmSync(directory, { recursive: true })
  }

  const metrics = async (): Promise<string> =>
    (await fetch(`http://${privateAddress}/metrics`)).text()

  return { pid: child.pid, metrics, port, ask, load, stop }
}
