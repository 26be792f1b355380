/**
 * A web application with a database on racks that burn down. Each site is a new rack, which shares only one
 * directory of the computer with the earlier ones. busybox stands in for the application and the database.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Test } from 'tap'
import type { Rack } from '../../rack/rack.ts'
import { until } from '../../rack/until.ts'
import { proxySettingsOf } from '../../src/core/records/settings.ts'
import { repository } from '../docs/pages.ts'
import { webCertificate } from '../support/web-certificate.ts'
import { startRack } from './rack-fixture.ts'

export const passphrase = 'correct horse'
const slowly = { timeoutMs: 300_000 }

/** The page has a file of the built image, an uploaded file, the secret, and the database's data. */
const applicationFiles = {
  'db-password.txt': 'sesame\n',
  'conf/motto': 'uploaded\n',
  Dockerfile:
    'FROM busybox:jangada\nCOPY orders /www/cgi-bin/\nRUN cd /www; chmod +x cgi-bin/*; echo built >health',
  orders:
    '#!/bin/sh\necho; cat /www/health /conf/motto /run/secrets/db-password; wget -qO- db:5432/orders',
  'compose.yaml': `name: shop
services:
  web:
    image: example/shop:1
    build: .
    command: httpd -fp 8000 -h /www
    restart: always
    stop_grace_period: 0s
    x-hosts: ["shop.example.com:8000"]
    networks: [default, data]
    secrets: [db-password]
    volumes: ["./conf:/conf:ro"]
    healthcheck:
      test: wget -qO- http://127.0.0.1:8000/health
      interval: 1s
    deploy:
      replicas: 2
      update_config: { order: start-first, failure_action: rollback }
  db:
    image: postgres:17
    command: httpd -fp 5432 -h /var/lib/postgresql/data
    restart: always
    stop_grace_period: 0s
    networks: [data]
    secrets: [db-password]
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/db-password }
    volumes: ["db:/var/lib/postgresql/data"]
networks:
  data: { internal: true }
volumes:
  db:
secrets:
  db-password: { file: db-password.txt }
`,
}

/** Traefik is not in Debian. This proxy serves the certificate of its routes, and one page of their backends. */
const standInProxy = String.raw`#!/bin/sh
cd /dev/shm; mkdir cgi-bin; touch ping; httpd -p 127.0.0.1:8082
field() { sed -n "/\"stores\": /q; s/.*\"$1\": \"\(.*\)\",*$/\1/p" /etc/jangada/routes.yaml; }
until [ -n "$(field certFile)" ]; do sleep 0.2; done
printf %b "$(field certFile)" >cert; printf %b "$(field keyFile)" >key
/usr/bin/openssl s_server -quiet -accept 8443 -cert cert -key key -WWW &
while sleep 0.5; do
  for url in $(field url | cut -d'#' -f1); do timeout 5 wget -qO next $url/cgi-bin/orders && mv next cgi-bin/orders; done 2>/dev/null
done`

async function importStandInProxy(rack: Rack): Promise<void> {
  const script = `cd $(mktemp -d); cat >proxy; chmod +x proxy; mkdir bin; cp $(command -v busybox) bin
    for name in $(busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done; tar -cf image.tar proxy bin
    tar -rhf image.tar -C / usr/bin/openssl $(ldd /usr/bin/openssl | grep -o '/[^ ]*' | cut -c2-)
    docker import -c 'ENTRYPOINT ["/proxy"]' image.tar ${proxySettingsOf(undefined).image}`
  const options = { ...slowly, input: standInProxy }
  await Promise.all(
    rack.spec.hosts.map(({ name }) => rack.sh(name, ['sh', '-ec', script], options)),
  )
}

/** A directory that outlives the racks, and that their hosts see at the same path. */
export function outsideDirectory(t: Test): string {
  const directory = mkdtempSync(path.join(repository, '.cache/site-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  return directory
}

export type Site = Awaited<ReturnType<typeof startSite>>

/** A new cluster on empty hosts. They have only the images that would come from a registry. */
export async function startSite(t: Test, hosts: number, importProxy = importStandInProxy) {
  const rack = await startRack(t, { hosts, cluster: {} })
  const tag = ['docker', 'tag', 'busybox:jangada', 'postgres:17']
  await Promise.all([importProxy(rack), ...rack.spec.hosts.map(({ name }) => rack.sh(name, tag))])
  /** Runs a script on n1, with the passphrase as its input. */
  const run = (script: string): Promise<string> =>
    rack.sh('n1', ['bash', '-eo', 'pipefail', '-c', script], { ...slowly, input: passphrase })
  return { rack, run }
}

/** Deploys the application with its address and its certificate. Its sources are then lost. */
export async function deployShop({ run }: Site, outside: string): Promise<void> {
  const { certificatePem, keyPem, rootPem } = await webCertificate(['shop.example.com'])
  writeFileSync(path.join(outside, 'root.pem'), rootPem)
  const sources = path.join(outside, 'shop')
  mkdirSync(path.join(sources, 'conf'), { recursive: true })
  const own = Object.entries({
    ...applicationFiles,
    'chain.pem': certificatePem,
    'key.pem': keyPem,
  })
  for (const [name, text] of own) writeFileSync(path.join(sources, name), text)
  await run(`cd ${sources}; jangada cluster set acme-directory=off; jangada address add 10.77.0.50
    jangada secret certificate add chain.pem key.pem; jangada compose up`)
  rmSync(sources, { recursive: true })
}

export const addOrder = ({ run }: Site, order: string): Promise<string> =>
  run(`jangada exec shop-db@1 -- sh -c 'echo ${order} >>/var/lib/postgresql/data/orders'`)

/** Resolves when the floating address answers with exactly these orders, and with a certificate that the client trusts. */
export async function waitForShop({ rack }: Site, outside: string, ...orders: readonly string[]) {
  const wanted = `${['built', 'uploaded', 'sesame', ...orders].join('\n')}\n`
  const curl = ['curl', '-sSm', '5', '--cacert', `${outside}/root.pem`]
  const target = [
    '--resolve',
    'shop.example.com:443:10.77.0.50',
    'https://shop.example.com/cgi-bin/orders',
  ]
  let last = ''
  const errorDetails = async () => `${last}\n${await rack.sh('n1', ['jangada', 'ps'])}`
  const wait = { what: 'the shop answers', timeoutMs: 120_000, pollMs: 500, errorDetails }
  await until(rack.clock, wait, async () => {
    const { stdout, stderr } = await rack.exec('n1', [...curl, ...target])
    last = stdout + stderr
    return stdout === wanted || undefined
  })
}
