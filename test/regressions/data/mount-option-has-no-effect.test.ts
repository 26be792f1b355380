/** Options of volumes and mounts were accepted, and then dropped without a word. */
import t from 'tap'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import { composeWeb, joinLines } from '../../core/compose/helpers.ts'

const bound = (o: string, more = ''): string =>
  `volumes: {v: {driver_opts: {type: none, o: "${o}", device: /srv/a}, ${more}}}`
const parse = (flags: string) =>
  parseContainerUnit('a.service', `[Service]\nExecStart=/usr/bin/docker run ${flags} busybox\n`)

t.test('a volume with o: "bind,ro" is read-only', async (t) => {
  const bindsOf = (item: string, o: string) =>
    composeWeb(`volumes: ["${item}"]`, {}, bound(o)).container().HostConfig?.Binds
  t.same(bindsOf('v:/d', 'bind,ro'), ['/srv/a:/d:ro'])
  t.same(bindsOf('v:/d:rw', 'ro,bind'), ['/srv/a:/d:ro'])
  t.same(bindsOf('v:/d:z,nocopy', 'bind,rw'), ['/srv/a:/d:z'])
})

t.test('an option of a Compose file that cannot be applied gets a warning', async (t) => {
  const labelled = 'volumes: {v: {labels: {a: b}}}'
  for (const [item, topLevel, option] of [
    ['"v:/d"', bound('bind,noexec'), 'noexec'],
    ['"v:/d"', bound('bind', 'labels: {a: b}'), 'labels'],
    ['"v:/d:z"', labelled, '"z"'],
    ['"v:/d:rshared"', 'volumes: {v: }', 'rshared'],
    ['"/srv/a:/d:nocopy"', '', 'nocopy'],
    ['"./data:/d:rslave"', '', 'rslave'],
    ['"./conf:/d:ro,Z"', '', '"Z"'],
    ['{type: volume, target: /d, tmpfs: {size: 1m}}', '', 'size'],
    ['{type: tmpfs, target: /d, volume: {nocopy: true}}', '', 'nocopy'],
    ['{type: tmpfs, source: v, target: /d}', '', 'source'],
  ] as const) {
    const { warnings, errors } = composeWeb(
      `volumes: [${item}]`,
      { files: { 'conf/a': '' } },
      topLevel,
    )
    t.same(errors, [], item)
    t.match(joinLines(warnings), new RegExp(`${option}.*no effect`), item)
  }
})

t.test('a misspelt mode of volumes_from gets a warning', async (t) => {
  const { warnings } = composeWeb('volumes_from: ["db:readonly"]}, db: {image: a')
  t.match(joinLines(warnings), /readonly.*no effect/)
})

t.test('--volume-driver does not apply to --mount, so that volume ties its unit', async (t) => {
  const parsed = parse('--volume-driver rexray --mount source=data,target=/d')
  t.same(parsed.ok && parsed.spec.needs.volumes, ['data'])
  t.match(parsed.warnings, [{ reason: /--volume-driver/ }])
})
