import t from 'tap'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import { composeWeb } from '../../compose/helpers.ts'

function devicesOfFile(file: string): readonly string[] | undefined {
  const parsed = parseContainerUnit('shop-web@1.service', file)
  if (!parsed.ok) throw new Error(parsed.problems.map(({ reason }) => reason).join('; '))
  return parsed.spec.needs.devices
}
const devicesOf = (flags: string): readonly string[] | undefined =>
  devicesOfFile(`[Service]\nExecStart=/usr/bin/docker run ${flags} busybox\n`)

t.test('a unit needs the host paths of its devices', async (t) => {
  t.same(devicesOf('--device /dev/ttyUSB%i:/dev/modem:rw --device /dev//dri/'), [
    '/dev/dri',
    '/dev/ttyUSB1',
  ])
  t.same(devicesOfFile('[Container]\nImage=busybox\nAddDevice=/dev/kvm\n'), ['/dev/kvm'])
  t.same(devicesOfFile(composeWeb('devices: [/dev/net/tun]').unitFile()), ['/dev/net/tun'])
})

t.test('placement ignores the device paths that machines do not report', async (t) => {
  const paths = [
    '/srv/node',
    '/dev/loop9',
    '/dev/pts/0',
    '/dev/net/../fuse',
    '/dev/mapper/%H',
    '/dev',
  ]
  for (const path of paths) t.equal(devicesOf(`--device ${path}`), undefined, path)
})
