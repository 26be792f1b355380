import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import t from 'tap'
import { readDevices } from '../../../src/platform/host/devices.ts'

t.test('the list has the devices that PID 1 sees, including directories and links', async (t) => {
  const dev = {
    net: { tun: '' },
    serial: { 'by-id': { stick: t.fixture('symlink', '../../ttyUSB0') } },
    ttyUSB0: '',
    tty7: '',
    shm: { file: '' },
  }
  const root = t.testdir({ dev: { private: '' }, proc: { 1: { root: { dev } } } })
  t.same(await readDevices(root), [
    '/dev/net',
    '/dev/net/tun',
    '/dev/serial',
    '/dev/serial/by-id',
    '/dev/serial/by-id/stick',
    '/dev/ttyUSB0',
  ])
})

t.test('an unreadable directory is an error, not a machine without devices', async (t) => {
  await t.rejects(readDevices(t.testdir()), { code: 'ENOENT' })
})

t.test('the list leaves out standard devices, disk partitions and disk aliases', async (t) => {
  const files = (names: string) => Object.fromEntries(names.split(' ').map((name) => [name, '']))
  const dev = {
    ...files('null urandom kmsg stdin loop-control ttyS31 i2c-3 ram15 nbd7 sg2 ng0n1 dm-12'),
    ...files('sda1 sdab12 nvme0n1p2 mmcblk0p1 kvm nvme0n1 random-key sda ttySC0 video0'),
    disk: { 'by-id': files('wwn-0x5000') },
    mapper: files('control vg-data'),
    bsg: files('0:0:0:0'),
  }
  const devices = await readDevices(t.testdir({ proc: { 1: { root: { dev } } } }))
  t.equal(
    devices.join(' ').replaceAll('/dev/', ''),
    'i2c-3 kvm nvme0n1 random-key sda ttySC0 video0',
  )
})

t.test('a directory that vanishes during the scan does not hide the other devices', async (t) => {
  const root = t.testdir({ proc: { 1: { root: { dev: { fuse: '', serial: {} } } } } })
  const { readdir } = fs
  fs.readdir = (async (directory: string, options: { withFileTypes: true }) => {
    if (directory.endsWith('/serial')) await fs.rmdir(directory)
    return readdir(directory, options)
  }) as typeof readdir
  syncBuiltinESMExports()
  try {
    t.same(await readDevices(root), ['/dev/fuse', '/dev/serial'])
  } finally {
    fs.readdir = readdir
    syncBuiltinESMExports()
  }
})
