/**
 * Serves the APIs of test nodes on unix sockets. Opening a listener takes longer than most tests, so a test reuses the
 * listener of an earlier test in the same file.
 */
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import testOfFile, { type Test } from 'tap'
import type { Api } from '../../../src/node/api/api.ts'
import { openListener } from '../../../src/platform/http/server.ts'
import { silentLog } from '../../node/api/fixture.ts'
import { forwardingApi, routeListOf } from '../../node/api/shared-app.ts'

interface Listener {
  readonly socket: string
  /**
   * The API that currently handles requests. It must have the same routes as the API that the listener was opened with.
   */
  api: Api
}

/** Open listeners that no test uses. */
const unused = new Set<Listener>()

/** Makes `socket` a link to a listener that serves `api` until `t` ends. The caller removes the link. */
export async function serveOnSocket(t: Test, api: Api, socket: string): Promise<void> {
  const routes = routeListOf(api)
  const listener = [...unused].find((each) => routeListOf(each.api) === routes) ?? (await open(api))
  unused.delete(listener)
  listener.api = api
  t.teardown(() => unused.add(listener))
  symlinkSync(listener.socket, socket)
}

/** The listener closes at the end of the test file. */
async function open(api: Api): Promise<Listener> {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-listener-'))
  const listener: Listener = { socket: path.join(directory, 's.sock'), api }
  const currentApi = (): Api => listener.api
  const shared = forwardingApi(api, { ofRequest: currentApi, ofClient: currentApi })
  const server = await openListener(shared, { kind: 'socket', path: listener.socket }, silentLog)
  testOfFile.teardown(async () => {
    unused.delete(listener)
    await server.close()
    rmSync(directory, { recursive: true, force: true })
  })
  return listener
}
