/** A site with every key of `x-hosts`, and real clients for it: curl, Chromium, and the gRPC library of Python. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import type { Test } from 'tap'
import { launchBrowser } from '../../support/browser.ts'
import { condaPrefix } from '../../support/conda.ts'

export const appScript = `${import.meta.dirname}/routes-app.ts`
/** Below the range from which the kernel chooses ports. */
export const port = 18_400
const host = 'shop.test'

/** `web` needs two containers, and `idle` none. */
export const siteRoutes = {
  web: [
    { host, port },
    { host: 'www.shop.test', redirect: 'https://shop.test' },
    { host, path: '/old', 'strip-path': true, redirect: 'https://shop.test/new' },
    { host, port, path: '/admin', login: 'staff' },
    { host, port, path: '/team', 'forward-auth': 'https://shop.test/verify' },
    { host, port, path: '/office', allow: ['192.0.2.0/24', '2001:db8::/32'] },
    { host, port, path: '/lan', allow: ['127.0.0.0/8', '10.77.0.0/16'] },
    { host, port, path: '/cart', sticky: true },
    { host: '*.shop.test', port },
  ],
  api: [
    { host, port, path: '/api', 'strip-path': true },
    { host, port, path: '/verify' },
    { host, port: port + 1, path: '/shop.Echo', protocol: 'grpc' },
    { host, port: port + 2, path: '/tls', protocol: 'https' },
  ],
  idle: [
    { host, port, path: '/idle', login: 'staff' },
    { host: 'idle.shop.test', port, login: 'staff' },
  ],
}

const run = async (...words: readonly string[]): Promise<string> =>
  (await promisify(execFile)('env', words, { timeout: 120_000 })).stdout

const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=${host} -addext subjectAltName=DNS:${host}`
export const pem = await run('openssl', ...request.split(' '))
export const [keyPem = '', certificatePem = ''] = pem.split(/(?=-----BEGIN CERTIFICATE)/)

export interface Entrance {
  /** `ADDRESS:PORT` of the proxy. */
  readonly address: string
  /** A command that enters the clients' network. */
  readonly prefix: readonly string[]
}

/** The result has `status`, `location`, and the `cookies` that were set, with what `routes-app.ts` has seen. */
export const curlAt =
  ({ address, prefix }: Entrance) =>
  async (url: string, ...flags: readonly string[]): Promise<Record<string, string | undefined>> => {
    const text = await run(
      ...prefix,
      'curl',
      '-ski',
      '--noproxy',
      '*',
      '--path-as-is',
      '--connect-to',
      `::${address}`,
      ...flags,
      `https://${url}`,
    )
    const [head = '', body = ''] = text.split('\r\n\r\n')
    return {
      ...(body.startsWith('{') && JSON.parse(body)),
      status: head.split(' ')[1],
      location: /^location: (.*)/m.exec(head)?.[1],
      cookies: head.match(/(?<=^set-cookie: )[^;]*/gm)?.join('; '),
    }
  }

const asAna = ['-u', 'ana:secret']
const cases: readonly (readonly [url: string, expected: object, ...flags: string[]])[] = [
  ['shop.test/api/a?b=c', { url: '/a?b=c', 'x-forwarded-prefix': '/api' }],
  ['shop.test/api', { url: '/' }],
  ['shop.test/apiary', { url: '/apiary' }],
  ['shop.test/tls/a', { url: '/tls/a', isTls: true }],
  ['www.shop.test/a?b=c', { status: '301', location: 'https://shop.test/a?b=c' }],
  ['shop.test/old/a', { status: '308', location: 'https://shop.test/new/a' }, '-d', 'x'],
  ['shop.test/admin', { status: '401' }],
  ['shop.test/Admin/a', { status: '401' }],
  ['shop.test/%61dmin', { status: '401' }],
  ['shop.test/admin', { status: '401' }, '-u', 'ana:wrong'],
  ['shop.test/admin', { url: '/admin', authorization: undefined }, ...asAna],
  ['shop.test/idle', { status: '503' }, ...asAna],
  ['idle.shop.test/', { status: '503' }, ...asAna],
  ['shop.test/team', { status: '302', location: '/sign-in' }],
  [
    'shop.test/team',
    { 'remote-user': 'ana', 'remote-groups': undefined },
    '-b',
    'session=ana',
    '-H',
    'Remote-Groups: a',
  ],
  ['a.shop.test/', { status: '200', 'remote-user': undefined }, '-H', 'Remote-User: a'],
  ['a.shop.test/', { status: '400' }, '--http1.1', '-H', 'Upgrade: h2c'],
  ['shop.test/lan', { status: '200' }],
  ['shop.test/office', { status: '403' }, '-H', 'X-Forwarded-For: 192.0.2.1'],
  ['a.shop.test/a//b/./c%2Fd?e=1;f', { url: '/a//b/./c%2Fd?e=1%3Bf' }],
  ['a.b.shop.test/', { status: '404' }],
  ...['a//b', 'a/../b', 'a/%2e/b', 'a%2Fb', 'a%5Cb', 'a;b', 'a%00'].map(
    (path) => [`shop.test/${path}`, { status: '400' }] as const,
  ),
]

export async function checkSite(t: Test, entrance: Entrance): Promise<void> {
  const curl = curlAt(entrance)
  for (const [url, expected, ...flags] of cases) {
    const got = await curl(url, ...flags)
    const asked = Object.fromEntries(Object.keys(expected).map((key) => [key, got[key]]))
    t.strictSame(asked, expected, [url, ...flags].join(' '))
  }
  const { cookies = '', container } = await curl('shop.test/cart')
  t.same(
    await containersAt(entrance, 'shop.test/cart', '-b', cookies),
    [container],
    'a session is sticky',
  )
  t.equal((await containersAt(entrance, 'shop.test/cart')).length, 2, 'new sessions are spread')
  t.equal(await callGrpc(entrance), "b'one' [b'a', b'b']\n", 'a gRPC call and a stream')
  t.same(
    await browse(entrance),
    [200, '/admin/socket', '/socket'],
    'Chromium logs in, and opens websockets',
  )
}

/** The distinct containers that answer eight requests. */
export async function containersAt(entrance: Entrance, url: string, ...flags: readonly string[]) {
  const seen = new Set<string | undefined>()
  for (let count = 0; count < 8; count += 1)
    seen.add((await curlAt(entrance)(url, ...flags))['container'])
  return [...seen]
}

async function callGrpc({ address, prefix }: Entrance): Promise<string> {
  const script = `import grpc, sys
options = [('grpc.ssl_target_name_override', '${host}'), ('grpc.enable_http_proxy', 0)]
channel = grpc.secure_channel('${address}', grpc.ssl_channel_credentials(sys.argv[1].encode()), options)
print(channel.unary_unary('/shop.Echo/One')(b'one'), list(channel.stream_stream('/shop.Echo/Many')(iter([b'a', b'b']))))`
  return run(
    ...prefix,
    `${await condaPrefix('grpcio', 'grpcio')}/bin/python`,
    '-c',
    script,
    certificatePem,
  )
}

async function browse({ address, prefix }: Entrance): Promise<unknown[]> {
  const flags = [`--host-resolver-rules=MAP * ${address}`, '--no-proxy-server']
  const browser = await launchBrowser(prefix, flags)
  try {
    const page = await browser.newPage()
    await page.authenticate({ username: 'ana', password: 'secret' })
    const response = await page.goto('https://shop.test/admin/')
    const talk = (path: string) =>
      page.evaluate(`new Promise((resolve) => {
        const socket = new WebSocket('wss://shop.test${path}')
        socket.onopen = () => socket.send('hello')
        socket.onmessage = socket.onerror = ({ data }) => resolve(data)
      })`)
    return [response?.status(), await talk('/admin/socket'), await talk('/api/socket')]
  } finally {
    await browser.close()
  }
}
