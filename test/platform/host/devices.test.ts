import t from 'tap'
import { readDevices } from '../../../src/platform/host/devices.ts'

t.test('the devices are those that process 1 sees, with directories and links', async (t) => {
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
