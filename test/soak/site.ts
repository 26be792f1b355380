/** The production example on a rack, with a standby copy, backups, a receiver of alerts, and a route for numbered rows. */
import assert from 'node:assert/strict'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { clusterStateDir, jangadaPath, nodeService, waitForNode } from '../../rack/cluster.ts'
import { examplesDirectory } from '../../rack/demo/expected-state.ts'
import { requestNode } from '../../rack/demo/view.ts'
import type { Rack } from '../../rack/rack.ts'
import { client, clusterHosts } from '../long/machines/https-site.ts'
import { loadStandIns } from '../long/stand-ins/table.ts'
import { append, type Fact, type History, readHistory } from './history.ts'

const override = `services:
  web: { secrets: [key] }
  db: { secrets: [key] }
volumes: { db: { x-failover: true } }
secrets: { key: { file: key.txt } }`

const rowsRoute = `  if (action.startsWith('POST /rows/')) {
    await database.query('INSERT INTO numbers VALUES ($1)', [path.split('/')[2]])
    return response.writeHead(201).end()
  }
`

/** The operator then presses Ctrl-C. The cluster goes on with the work. */
const patienceSeconds = 300

export class Site {
  readonly rack: Rack
  readonly #historyFile: string
  /** The shop's files. All hosts see them, and they survive power cuts. */
  readonly #directory: string

  constructor(rack: Rack, historyFile: string) {
    this.rack = rack
    this.#historyFile = historyFile
    this.#directory = path.join(rack.spec.stateDir, 'shop')
  }

  record(fact: Fact, atMs?: number): void {
    append(this.#historyFile, fact, atMs)
  }

  history(): History {
    return readHistory(this.#historyFile)
  }

  async get<T>(url: string, host = 'n1'): Promise<T> {
    return JSON.parse(await requestNode(this.rack, host, 'GET', url)) as T
  }

  /** Runs a script in the shop's directory, and records its result. The host may be off. */
  async attempt(host: string, script: string, name = script, seconds = patienceSeconds) {
    const sinceMs = Date.now()
    // A shutdown ends a scope, like a login. It would pause any other command, whose nsenter then keeps the host on.
    const scope = ['systemd-run', '--scope', '--quiet', 'timeout', String(seconds)]
    const shell = ['sh', '-ec', `exec 2>&1; cd ${this.#directory}; ${script}`]
    const { code, stdout: output } = await this.rack
      .exec(host, [...scope, ...shell], { timeoutMs: Infinity })
      .catch((error: unknown) => ({ code: -1, stdout: String(error) }))
    this.record({ kind: 'command', sinceMs, name, host, code, output })
    return { code, output }
  }

  /** Like `attempt`, for a script that must succeed, even on a busy computer. */
  async run(script: string, name = script): Promise<void> {
    const { code, output } = await this.attempt('n1', script, name, 6 * patienceSeconds)
    assert.equal(code, 0, `${script}: ${output}`)
  }

  async deploy(): Promise<void> {
    this.#writeShop()
    await loadStandIns(this.rack, ['node:26-alpine'], ['n2', 'n3'])
    for (const host of clusterHosts) await this.#prepareHost(host)
    await this.run('jangada address add 10.77.0.50; jangada compose up')
    const target = path.join(this.rack.spec.stateDir, 'backups')
    await this.run(`jangada backup add ${target} --shared-directory <db-password.txt`)
  }

  async startClient(): Promise<void> {
    const program = path.join(import.meta.dirname, 'client.ts')
    await this.rack.startService(client, 'client', [process.execPath, program, this.#historyFile])
    const url = `http://${this.rack.host(client).address}:9000/`
    await this.run(
      `echo ${url} | jangada alert receiver add ops --type webhook --max-bytes 1000000`,
    )
  }

  stopClient(): Promise<void> {
    return this.rack.stopService(client, 'client')
  }

  #writeShop(): void {
    cpSync(path.join(examplesDirectory, 'shop'), this.#directory, { recursive: true })
    const server = readFileSync(path.join(this.#directory, 'web/server.js'), 'utf8')
    const files = {
      'compose.override.yaml': override,
      'db-password.txt': crypto.randomUUID(),
      'key.txt': crypto.randomUUID(),
      'web/migrations/002-numbers.sql': 'CREATE TABLE numbers (number integer)',
      'web/server.js': server.replace(/^(?= {2}const order =)/m, () => rowsRoute),
    }
    for (const [name, text] of Object.entries(files))
      writeFileSync(path.join(this.#directory, name), text)
  }

  /** The hosts share one read-only binary. So each node gets a copy, which an upgrade can replace. */
  async #prepareHost(host: string): Promise<void> {
    const binary = '/usr/local/bin/own/jangada'
    const daemon = [binary, 'daemon', '--state-dir', clusterStateDir, '--name', host]
    await this.rack.sh(host, ['install', '-D', jangadaPath, binary])
    await this.rack.stopService(host, nodeService)
    await this.rack.startService(host, nodeService, daemon)
    await waitForNode(this.rack, host)
    const witness = path.join(import.meta.dirname, 'witness.sh')
    await this.rack.startService(host, 'witness', ['/bin/sh', witness, this.#historyFile])
  }
}
