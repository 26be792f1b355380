import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { compose, joinLines, type Outcome, type Setup, composeWeb } from './helpers.ts'

const mount = (text: string, setup?: Setup): Outcome => composeWeb(`volumes: [${text}]`, setup)
/**
 * The volume name for `./data`. It must stay the same in all releases, because existing clusters store data under it.
 */
const dataVolume = 'shop_data-40d0a5'

t.test(
  'a relative path without files becomes a volume, with the same name for every spelling',
  (t) => {
    for (const [text, files] of [
      ['"./data:/d"', {}],
      ['"./data/:/d"', { 'data/': '' }],
      ['"${PWD}/data:/d"', { 'data/.gitkeep': '' }],
      ['"../shop/data:/d"', { 'data/db/.gitkeep': '', 'data/logs/': '' }],
      ['{type: bind, source: data, target: /d}', {}],
    ] as const) {
      const { flags, warnings } = mount(text, { files })
      t.same(flags('volume'), [`${dataVolume}:/d`], text)
      t.match(joinLines(warnings), /^.* a volume that starts with the image's files in \/d$/, text)
    }
    t.same(mount('"./data:/d"', { existingVolumes: new Set([dataVolume]) }).warnings, [])
    t.equal(
      new Set(
        mount('"./a/b:/x", "./a-b:/x2"')
          .flags('volume')
          .map((each) => each?.split(':')[0]),
      ).size,
      2,
    )
    t.end()
  },
)

t.test('a template driver is refused only if the text has a template', (t) => {
  const errorsOf = (source: string) =>
    composeWeb('configs: [c]', {}, `configs: {c: {template_driver: golang, ${source}}}`).errors
  t.same(errorsOf('content: plain'), [])
  for (const source of ['content: "{{ env }}"', 'external: true'])
    t.match(errorsOf(source), [/template_driver: this is not supported/], source)
  t.end()
})

t.test('a relative path with files is uploaded, with a warning if it is writable', (t) => {
  const files = { 'data/deep/a.conf': '' }
  const readOnly = mount('"./data:/d:ro"', { files })
  t.match(readOnly.service().blobMounts, [
    { source: { path: '/home/ana/shop/data' }, target: '/d', isReadOnly: true },
  ])
  t.same([readOnly.flags('volume'), readOnly.warnings], [[], []])
  t.match(
    joinLines(mount('"./data:/d"', { files }).warnings),
    /What the container writes there is not kept/,
  )
  t.end()
})

t.test(
  'a warning says that privileged and unprivileged services do not share uploaded files',
  async (t) => {
    const warningsOf = (web: string, proxy: string): string =>
      joinLines(
        compose(`services: {web: {image: a, ${web}}, proxy: {image: a, ${proxy}}}`, {
          files: { 'data/a': '' },
        }).warnings,
      )
    const writes = 'volumes: ["./data:/d"]'
    const reads = 'volumes: ["./data:/d:ro"]'
    const warning = /services.proxy: .* does not see what web writes to \.\/data/
    t.match(warningsOf(writes, `${reads}, privileged: true`), warning)
    t.match(warningsOf(`${writes}, privileged: true`, reads), warning)
    t.notMatch(warningsOf(writes, reads), warning)
    t.equal(warningsOf(reads, `${reads}, privileged: true`), '')
  },
)

t.test('a path that has become a volume remains a volume when files appear at that path', (t) => {
  const setup = { files: { 'data/a': '' }, existingVolumes: new Set([dataVolume]) }
  const { flags, warnings } = mount('"./data:/d"', setup)
  t.same(flags('volume'), [`${dataVolume}:/d`])
  t.match(joinLines(warnings), /is not uploaded, because it is the volume/)
  t.end()
})

t.test('--volume turns an unreadable directory into a volume', (t) => {
  const setup = { files: { 'data/a': '' }, unreadable: 'data' }
  t.same(mount('"./data:/d"', { ...setup, volumePaths: ['data'] }).flags('volume'), [
    `${dataVolume}:/d`,
  ])
  t.equal(
    mount('"./data:/d"', setup).service().blobMounts.length,
    1,
    'without --volume, the directory is planned as an upload, which fails later',
  )
  t.end()
})

t.test('an anonymous volume gets a name for each replica, so that it survives an update', (t) => {
  for (const text of ['/data', '/data/', '{type: volume, target: /data}'])
    t.match(mount(text).container().HostConfig?.Binds, [/^shop_web-1_data-9112fb:/], text)
  t.end()
})

t.test('a declared volume has the name that Docker Compose gives it', (t) => {
  const declared = (keys: string): Outcome =>
    composeWeb('volumes: ["db:/d:ro"]', {}, `volumes: {db: ${keys}}`)
  t.same(declared('null').flags('volume'), ['shop_db:/d:ro'])
  t.same(declared('{name: other}').flags('volume'), ['other:/d:ro'])
  t.same(declared('{external: true}').flags('volume'), ['db:/d:ro'])
  t.match(
    joinLines(declared('{external: true}').warnings),
    /does not know the volume db, so it starts empty/,
  )
  t.same(declared('{driver_opts: {type: none, o: bind, device: ./data}}').flags('volume'), [
    `${dataVolume}:/d:ro,nocopy`,
  ])
  t.has(
    declared('{driver_opts: {type: nfs, o: "addr=nas,rw", device: ":/x"}}').container().HostConfig
      ?.Mounts,
    [
      {
        Source: 'shop_db',
        ReadOnly: true,
        VolumeOptions: { DriverConfig: { Options: { o: 'addr=nas,rw' } } },
      },
    ],
  )
  t.end()
})

t.test('a mount that might not work as its author expects gets a warning', (t) => {
  for (const [text, message] of [
    ['"/srv/data:/d"', /is a path of the machine/],
    ['"/etc/letsencrypt:/d"', /is a path of the machine/],
    ['"/tmp/out:/d"', /is a path of the machine/],
    ['"/tmp/.X11-unix:/x", "/tmp:/tmp"', /^$/],
    ['"/var/run/docker.sock:/s", "/etc/localtime:/l", "/etc/passwd:/p:ro"', /^$/],
    ['"./app.conf:/c"', /app.conf does not exist/],
    ['"./docs:/d:ro"', /docs has no files except placeholders/],
    ['"./data:/d:readonly"', /"readonly" is not an option.*write ro/],
    ['"./data:/d", "./data/db:/e"', /data and .\/data\/db become separate volumes/],
  ] as const)
    t.match(joinLines(mount(text, { files: { 'docs/README.md': '' } }).warnings), message, text)
  t.end()
})

t.test('a mount with a missing part is refused', (t) => {
  for (const [text, message] of [
    ['"${DIR:-}:/d"', /Is a variable empty/],
    ['{type: bind, source: "${DIR:-}", target: /d}', /Is a variable empty/],
    ['{type: bind, source: /a, target: "/d:ro"}', /cannot contain a colon/],
    ['{source: /a, target: /d}', /"type" is missing/],
    ['"db:/d"', /db is not declared/],
  ] as const)
    t.match(joinLines(mount(text).errors), message, text)
  t.end()
})

t.test('volumes_from mounts the same volumes', (t) => {
  const { container } = compose(`services:
    db: {image: a, volumes: [/data]}
    web: {image: a, volumes_from: ["db:ro", db, db]}`)
  t.same(
    container().HostConfig?.Binds,
    container('db').HostConfig?.Binds?.map((bind) => `${bind}:ro`),
  )
  t.end()
})

t.test('a cycle of volumes_from is refused, as by Docker Compose', (t) => {
  const { errors } = compose(`services:
    db: {image: a, volumes: [/data], volumes_from: [db, db, db, db, web]}
    web: {image: a, volumes_from: ["db:ro"]}`)
  t.match(joinLines(errors), /depend on each other: db → web → db/)
  t.end()
})

t.test('a config is uploaded, and a secret is stored outside the unit file', (t) => {
  const { service, unitFile, flags } = composeWeb(
    'configs: [{source: motd, target: /etc/motd, mode: 0440, uid: "7"}], secrets: [pin, {source: token, target: t}, key]',
    { files: { 'pin.txt': 'hunter2' }, shell: { TOKEN: 'hunter3' } },
    'configs: {motd: {content: hello}}\nsecrets: {pin: {file: pin.txt}, token: {environment: TOKEN}, key: {external: true}}',
  )
  t.has(service().blobMounts, [
    { source: { text: 'hello', access: { mode: 0o440, uid: 7 } }, target: '/etc/motd' },
  ])
  t.same(
    service().secrets.map(({ value, options }) => `${fromUtf8(value)} ${options?.split(',')[0]}`),
    ['hunter2 target=/run/secrets/pin', 'hunter3 target=/run/secrets/t'],
  )
  t.same(flags('secret'), ['key,target=/run/secrets/key,uid=0,gid=0,mode=0444'])
  t.notMatch(unitFile(), /hunter/)
  t.end()
})

t.test('each file of a directory becomes a secret below the target', (t) => {
  const withFiles = (files: Record<string, string>): Outcome =>
    composeWeb('secrets: [tls]', { files }, 'secrets: {tls: {file: ./tls}}')
  const { service, errors } = withFiles({ 'tls/key.pem': 'key', 'tls/ca/my root.pem': 'root' })
  t.same(errors, [])
  t.same(
    service().secrets.map(({ value, options }) => `${fromUtf8(value)} ${options?.split(',')[0]}`),
    ['key target=/run/secrets/tls/key.pem', 'root target=/run/secrets/tls/ca/my root.pem'],
  )
  const many = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`tls/${at}`, 'a']))
  for (const files of [{ 'tls/': '' }, many]) t.match(withFiles(files).errors, [/secrets.tls/])
  t.end()
})

t.test('a fractional tmpfs size becomes bytes, because the kernel accepts no fractions', (t) => {
  t.same(mount('{type: tmpfs, target: /x, tmpfs: {size: 1.5g}}').flags('tmpfs'), [
    '/x:size=1610612736',
  ])
  t.end()
})

t.test('bind options that the cluster cannot apply are reported', (t) => {
  const bind = (keys: string): Outcome =>
    mount(`{type: bind, source: /dev/x, target: /x, bind: {${keys}}}`)
  t.match(
    joinLines(bind('create_host_path: false').warnings),
    /create_host_path: this has no effect/,
  )
  t.same(bind('create_host_path: true, recursive: enabled').warnings, [])
  t.match(joinLines(bind('recursive: readonly').errors), /recursive: this is not supported/)
  t.end()
})
