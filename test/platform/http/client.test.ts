/** The HTTP client of the command line, with real servers. */
import { execFile } from 'node:child_process'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { openFile } from '../../../src/platform/files/file-tree.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { nodePinnedHttps } from '../../../src/platform/http/pinned-https.ts'

t.test('an upload that cannot be read is not reported as an unreachable node', async (t) => {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-http-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  await t.rejects(openFile(path.join(directory, 'missing')), {
    code: 'JGD_USAGE',
    message: /^cannot read .*missing: .*no such file/,
  })
  const socket = path.join(directory, 'api.sock')
  const server = createServer((request) => request.resume())
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.teardown(() => server.close())
  const { chunks } = await openFile(directory)
  const upload = openHttpClient({ kind: 'socket', path: socket }).request({
    method: 'POST',
    path: '/v1/images',
    body: { kind: 'stream', chunks },
  })
  await t.rejects(upload, { code: 'JGD_USAGE', message: /^cannot read .*: EISDIR/ })
})

t.test('a user who connects to the plain HTTP port learns where the API is', async (t) => {
  const server = createServer()
  t.teardown(() => server.close())
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  const target = { host: '127.0.0.1', port, pin: '0'.repeat(64) }
  const request = { method: 'GET', path: '/' } as const
  const expected = {
    code: 'JGD_UNREACHABLE',
    message: new RegExp(`^cannot reach 127.0.0.1:${port}: this port does not speak TLS$`),
    hint: /the API is on port 7381/,
  }
  const client = openHttpClient({ kind: 'tls', ...target, bearer: 'secret' })
  await t.rejects(client.request(request), expected)
  const limits = { timeoutMs: 60_000, responseBytesMax: 1000 }
  await t.rejects(
    nodePinnedHttps().request(target, { ...request, ...limits }),
    expected,
    'the client that "jangada join" uses gives the same hint',
  )
})

t.test('a user who may not open the socket is told to use sudo', async (t) => {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-http-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const socket = path.join(directory, 'api.sock')
  const request = () =>
    openHttpClient({ kind: 'socket', path: socket }).request({ method: 'GET', path: '/' })
  await t.rejects(
    request(),
    { code: 'JGD_UNREACHABLE', hint: /^start the node/ },
    'sudo does not help without a node',
  )
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.teardown(() => server.close())
  chmodSync(socket, 0)
  // Root may open any socket. The test drops root in a child process, because other tests share this process.
  const script = `
    const { openHttpClient } = await import(process.argv[1])
    if (process.getuid() === 0) process.setuid(65534)
    await openHttpClient({ kind: 'socket', path: process.argv[2] })
      .request({ method: 'GET', path: '/' })
      .catch((error) => console.log(error.message, error.hint))`
  const client = import.meta.resolve('../../../src/platform/http/client.ts')
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', script, client, socket])
  t.match(stdout, /EACCES.*only root may use the socket: use sudo/)
})
