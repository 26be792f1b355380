/** The cluster's proxy reads no labels. A service with a host name and a login in Traefik's labels was served to everybody. */
import t from 'tap'
import type { MachineId } from '../../../src/base/ids.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import { containerFor } from '../../../src/core/units/container.ts'
import { composeWeb, joinLines } from '../../core/compose/helpers.ts'
import { makeNode } from '../../node/api/fixture.ts'

const login = 'traefik.http.routers.admin.middlewares'
const hosts = 'x-hosts: ["admin.test:80"]'
const unitFile = (flags: string, service = ''): string => `[Service]
${service}
ExecStart=/usr/bin/docker run ${flags} nginx
[X-Fleet]
OverlayNetwork=site
ServiceHost=admin.test:80
`

t.test("a Compose file with a proxy's labels beside x-hosts is refused", async (t) => {
  const files = { 'web.labels': `${login}=login\n` }
  for (const keys of [
    `labels: ["${login}=login"]`,
    `labels: {${login}: login}`,
    `deploy: {labels: {${login}: login}}`,
    'label_file: web.labels',
    'labels: {Traefik.HTTP.Routers.admin.Middlewares: login}',
    'labels: {traefik.enable: "true"}',
    'labels: {caddy.basic_auth.admin: hash}',
    'labels: {caddy_1: admin.test}',
    'labels: {swag_auth: authelia}',
    'labels: {com.github.nginx-proxy.nginx-proxy.ssl_verify_client: "on"}',
  ]) {
    const { errors } = composeWeb(`${hosts}, ${keys}`, { files })
    t.match([errors.length, joinLines(errors)], [1, /x-hosts.*jangada docs host-names/], keys)
    t.same(composeWeb(keys, { files }).errors, [], 'but not without x-hosts')
  }
})

t.test('labels from which no proxy would drop a rule are accepted', async (t) => {
  const labels = 'traefik.enable: "false", traefiker: a, homepage.widget.type: traefik'
  t.same(composeWeb(`${hosts}, labels: {${labels}}`).errors, [])
})

t.test('the API refuses such a unit file, however it writes the label', async (t) => {
  const node = await makeNode()
  const put = (name: string, file: string) => node.ask('PUT', `/v1/units/${name}`, { file })
  const quadlet = `[Container]\nImage=nginx\nLabel=${login}=login\n[X-Fleet]\nOverlayNetwork=site\nServiceHost=admin.test:80\n`
  for (const [name, file] of [
    ['web.service', unitFile(`--label ${login}=login`)],
    ['web.service', unitFile(`-l${login}=login`)],
    ['web.service', unitFile(`--label deploy.labels.${login}=login`)],
    ['web.service', unitFile('--label ${LABEL}', `Environment=LABEL=${login}=login`)],
    ['web.service', unitFile(`--label ${login}=\${LOGIN}`, 'EnvironmentFile=/etc/web')],
    ['web@.service', unitFile('--label traefik.http.routers.%i.middlewares=login')],
    ['web.service', quadlet],
  ] as const) {
    const { error } = (await put(name, file)).value
    t.match(error, { code: 'JGD_UNIT_UNSUPPORTED', message: /traefik\.http\.routers/ }, file)
  }
  t.match(await put('web.service', unitFile('--label owner=ana')), { status: /20\d/ })
})

t.test('a container does not start if such a label comes from a file of its machine', async (t) => {
  for (const [file, text] of [
    [unitFile('--label-file /etc/web'), `${login}=login`],
    [unitFile('--label ${LABEL}', 'EnvironmentFile=/etc/web'), `LABEL=${login}=login`],
  ] as const) {
    const parsed = parseContainerUnit('web.service', file, { isNew: true })
    const machine = { machineId: 'a'.repeat(32) as MachineId, hostname: 'n1', address: '10.0.0.1' }
    const facts = { ...machine, files: new Map([['/etc/web', text]]) }
    t.match(parsed.ok && containerFor(parsed.spec, facts), {
      kind: 'problem',
      problems: [{ reason: /ServiceHost=/ }],
    })
  }
})
