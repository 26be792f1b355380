/**
 * The DNS challenge with Debian's lego, Pebble and Knot (RFC 2136), and the real Traefik. It needs `micromamba`.
 *
 *     npm run test:long -- dns-challenge      (as root)
 */
import { randomBytes } from 'node:crypto'
import t from 'tap'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import { until } from '../../../rack/until.ts'
import { defaults } from '../../../src/core/records/settings.ts'
import type { CertificateList } from '../../../src/node/api/certificates/certificates.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { projectOn } from '../../scenarios/compose-fixture.ts'
import { startRack, waitForLeader } from '../../scenarios/rack-fixture.ts'
import { client, clusterHosts, importProxyImage, usePebble } from '../machines/https-site.ts'

t.setTimeout(3_600_000)

const wildcard = '*.shop.test'
const tsigSecret = randomBytes(32).toString('base64')
// Debian 14 has the version of the default image.
const lego = await debianPrograms(['lego'], 'forky')
const knot = await debianPrograms(
  ['knot', 'libdnssec9', 'libknot13', 'libzscanner4', 'liblmdb0', 'liburcu8', 'libxdp1'],
  'bookworm',
)
const rack = await startRack(t, { hosts: 4 })
const sh = (host: string, script: string) =>
  rack.sh(host, ['bash', '-ec', script], { timeoutMs: 600_000 })
const nameServer = rack.host(client).address

const zone = `@ 1 SOA ns ops 1 60 60 60 1
@ 1 NS ns
ns 1 A ${nameServer}`
const knotConfig = `server:
  listen: ${nameServer}@53
  rundir: /run/knot
database:
  storage: /run/knot
key:
  - id: lego
    algorithm: hmac-sha256
    secret: ${tsigSecret}
acl:
  - id: lego
    key: lego
    action: update
zone:
  - domain: shop.test
    file: /run/knot/zone
    acl: lego`
await sh(
  client,
  `mkdir /run/knot; cd /run/knot; echo '${zone}' >zone; echo '${knotConfig}' >config
  systemd-run -u knot -p Type=notify -E LD_LIBRARY_PATH=$(echo ${knot}/usr/lib/*-linux-gnu) ${knot}/usr/sbin/knotd -c $PWD/config`,
)

// lego asks the machine's resolver for the addresses of the zone's servers.
for (const host of clusterHosts)
  await sh(host, `rm -f /etc/resolv.conf; echo nameserver ${nameServer} >/etc/resolv.conf`)
await bringUpCluster(rack, { clusterHosts })
await usePebble(rack, ['-dnsserver', `${nameServer}:53`])
await importProxyImage(rack)
// Like the makers' image, this one has BusyBox and /lego.
const importLego = `cd $(mktemp -d); mkdir bin; mkdir -m 1777 tmp; cp $(command -v busybox) bin
  for name in sh awk cp ln mkdir; do ln bin/busybox bin/$name; done
  tar -ch bin tmp -C / $(ldd /bin/sh | grep -o '/[^ ]*' | cut -c2-) -C ${lego}/usr/bin lego |
    docker import -c 'ENTRYPOINT ["/lego"]' - ${defaults.acmeDnsImage}`
await Promise.all(clusterHosts.map((host) => sh(host, importLego)))

const storeCredentials = (secret: string) =>
  sh(
    'n1',
    `printf '%s\\n' RFC2136_NAMESERVER=${nameServer} RFC2136_TSIG_KEY=lego RFC2136_TSIG_ALGORITHM=hmac-sha256. \\
      RFC2136_TSIG_SECRET=${secret} RFC2136_POLLING_INTERVAL=8 | jangada secret set jangada-acme-dns`,
  )

const patiently = (what: string) => ({ what, timeoutMs: 180_000, pollMs: 2000 })

/** Resolves with the state of the name when its message matches. */
function waitForState(name: string, message: RegExp, host = 'n1') {
  let shown: string | undefined
  return until(rack.clock, patiently(`the state of ${name} is ${message}`), async () => {
    const list = await sh(host, `jangada secret certificate ls --json || echo '{"hosts": []}'`)
    const state = (JSON.parse(list) as CertificateList).hosts.find((each) => each.host === name)
    if (state?.message !== shown) t.comment(`${name}: ${state?.message}`)
    shown = state?.message
    return message.test(shown ?? '') ? state : undefined
  })
}

const waitForOutput = (host: string, script: string, isExpected: (output: string) => boolean) =>
  until(rack.clock, patiently(`the output of ${script}`), async () => {
    const output = await sh(host, `${script} || true`)
    return isExpected(output) ? output : undefined
  })

/** Resolves with a certificate of Pebble for a name below the wildcard. */
const waitUntilServed = (host: string, otherThan = '') =>
  waitForOutput(
    client,
    `timeout 5 openssl s_client -connect ${rack.host(host).address}:443 -servername any.shop.test </dev/null |
      openssl x509 -noout -issuer -pubkey -ext subjectAltName`,
    (output) => output.includes('Pebble') && output !== otherThan,
  )

const valid = /^valid until [\d-]+$/

await t.test('a wildcard asks for the DNS challenge, and then for the right key', async (t) => {
  const web = {
    image: busyboxImage,
    command: 'httpd -f',
    'x-hosts': [`${wildcard}:80`, 'shop.test:80'],
  }
  const shop = projectOn(rack, 'shop')
  await shop.write('compose.yaml', JSON.stringify({ services: { web } }))
  await shop.run('jangada compose up')
  t.ok(await waitForState(wildcard, /needs the DNS challenge/))
  await storeCredentials(randomBytes(32).toString('base64'))
  await sh('n1', `jangada cluster set acme-dns=rfc2136 acme-dns-resolvers=${nameServer}`)
  t.match((await waitForState(wildcard, /failed/)).message, /lego on n\d: .*DNS update failed/)
})

await t.test('the wildcard and its domain get their certificates', async (t) => {
  await storeCredentials(tsigSecret)
  for (const name of [wildcard, 'shop.test']) {
    await sh('n1', `jangada secret certificate renew '${name}'`)
    t.ok(await waitForState(name, valid))
  }
  t.match(await waitUntilServed('n1'), `DNS:${wildcard}`)
})

await t.test('a renewal runs lego once, although the leader is killed', async (t) => {
  const before = await waitUntilServed('n1')
  const countOrders = async () =>
    Number(await sh(client, "journalctl -u pebble | grep -c 'Added order'"))
  const orders = await countOrders()
  const leader = await waitForLeader(rack, 'n1')
  const other = clusterHosts.find((host) => host !== leader) ?? ''
  await waitForOutput(other, 'jangada job ls', (output) => !output.includes('jangada-acme'))
  await sh(
    other,
    `jangada cluster set acme-email=ops@shop.test; jangada secret certificate renew '${wildcard}'`,
  )
  const logs = await waitForOutput(other, 'jangada logs jangada-acme@1', (output) =>
    output.includes('Checking DNS'),
  )
  await sh(leader, 'systemctl kill --kill-whom=main -s KILL jangada')
  t.match(logs, '[nameservers=...:53]', 'the logs have no value of the secret')
  await waitForState(wildcard, valid, other)
  t.match(await waitUntilServed(other, before), `DNS:${wildcard}`)
  t.equal(await countOrders(), orders + 1)
})

await t.test('all orders had one account, and nothing is left', async (t) => {
  const accounts = await sh(client, "journalctl -u pebble | grep -o 'now [0-9]* accounts'")
  t.equal(accounts.trim(), 'now 1 accounts')
  t.notMatch(await sh(client, 'cat /run/knot/zone'), 'TXT')
  for (const host of clusterHosts) {
    const leftovers = 'jangada job ls; docker ps -a; find /run/jangada'
    await waitForOutput(host, leftovers, (output) => !output.includes('jangada-acme'))
    const texts = await sh(host, 'journalctl; jangada events')
    t.notOk(texts.includes(tsigSecret) || texts.includes('PRIVATE KEY'))
  }
})
