/** The host name of a container that keeps data. */
import t from 'tap'
import type { ContainerSpec } from '../../../src/base/units/container-spec.ts'
import { defaultHostnameOf, mountsData } from '../../../src/core/units/default-hostname.ts'
import { mountsOf } from '../../../src/core/units/docker/run.ts'

const owner = { unit: 'shop-mq@1.service', isGlobal: false, machineId: 'a' }
const hostnameOf = (changes: Partial<typeof owner>, container: Partial<ContainerSpec> = {}) =>
  defaultHostnameOf({ Image: 'mq', ...container }, { ...owner, ...changes })

t.test('it is the same on every machine, except for a global unit', async (t) => {
  t.same([hostnameOf({}), hostnameOf({ machineId: 'b' })], ['shop-mq-1', 'shop-mq-1'])
  t.not(hostnameOf({ isGlobal: true }), hostnameOf({ isGlobal: true, machineId: 'b' }))
})

t.test('every unit gets a DNS label of its own', async (t) => {
  const long = 'a'.repeat(62)
  const units = [
    'a-b',
    'a_b',
    'a.b',
    'a:b',
    '_',
    '_a',
    'a-',
    '12',
    `${long}@1`,
    `${long}@2`,
    `${long}a`,
  ]
  const names = units.map((each) => hostnameOf({ unit: `${each}.service` }))
  for (const name of names) t.match(name, /^(?!-)[a-z\d-]{1,63}(?<!-)$/)
  t.equal(new Set(names).size, units.length)
  t.equal(
    hostnameOf({ unit: 'my_shop-mq@1.service' }),
    'my-shop-mq-1-092e46f7',
    'stored data depends on it',
  )
})

t.test('a container that sets or shares a host name gets none', async (t) => {
  t.equal(hostnameOf({}, { Hostname: 'rabbit' }), undefined)
  for (const HostConfig of [
    { NetworkMode: 'host' },
    { NetworkMode: 'container:vpn' },
    { UTSMode: 'host' },
  ])
    t.equal(hostnameOf({}, { HostConfig }), undefined)
})

t.test('volumes and writable host paths are data, but settings and sockets are not', async (t) => {
  const data = ['-v db:/d', '--mount source=db,target=/d', '--volumes-from db', '-v /srv/db:/d']
  const others = ['-v /d', '--tmpfs /d', '-v /srv/conf:/d:ro', '-v /var/run/docker.sock:/s']
  const found = [...data, ...others].filter((flags) => mountsData(mountsOf(flags.split(' '))))
  t.same(found, data)
})
