import t from 'tap'
import {
  mountPointsBelow,
  missingMountOf,
  mountPointOf,
  missingMountFinding,
} from '../../../src/core/conditions/mount-missing.ts'

t.test('data belongs to the deepest file system above its path', async (t) => {
  const points = ['/', '/data', '/data/fast', '/srv']
  t.equal(mountPointOf('/data/db', points), '/data')
  t.equal(mountPointOf('/data', points), '/data')
  t.equal(mountPointOf('/data/fast/db', points), '/data/fast')
  t.equal(mountPointOf('/database', points), undefined, 'it is on the root file system')
})

t.test(
  'data is missing while its file system is not mounted, unless it moved to another file system',
  async (t) => {
    t.equal(missingMountOf('/data/db', ['/data'], ['/']), '/data')
    t.equal(missingMountOf('/data/db', ['/data'], ['/', '/data']), undefined)
    t.equal(missingMountOf('/srv/db', ['/data'], ['/']), undefined)
    t.equal(
      missingMountOf('/data/db/1', ['/data'], ['/data/db']),
      undefined,
      'another file system is there now',
    )
    t.equal(missingMountOf('/data/db/1', ['/data', '/data/db'], ['/data']), '/data/db')
  },
)

t.test('a path also needs the file systems that were mounted below it', async (t) => {
  const points = ['/', '/srv', '/srv/db', '/srv/db/log', '/srv-old', '/proc/sys/fs/binfmt_misc']
  t.same(mountPointsBelow('/srv', points), ['/srv/db', '/srv/db/log'])
  t.same(mountPointsBelow('/srv/', points), ['/srv/db', '/srv/db/log'])
  t.same(mountPointsBelow('/', points), [], 'a unit that mounts "/" does not wait for disks')
  t.same(mountPointsBelow('/proc', points), [], 'the system mounts these by itself')
  t.equal(missingMountOf('/srv', ['/srv/db'], ['/']), '/srv/db')
  t.equal(missingMountOf('/srv', ['/srv/db'], ['/', '/srv/db']), undefined)
  t.equal(missingMountOf('/', ['/srv/db'], ['/']), undefined)
})

t.test('the condition names the file systems that are missing', async (t) => {
  const single = missingMountFinding(['/data'], 'n1')
  t.match(single?.message, /^\/data on n1 is not mounted.*Next: mount \/data on that machine/)
  t.match(missingMountFinding(['/data', '/srv'], 'n1')?.message, /^\/data, \/srv on n1 are not/)
  t.equal(missingMountFinding([], 'n1'), undefined)
  const many = Array.from({ length: 60 }, (_, index) => `/mnt/disk-${index}`)
  t.match(missingMountFinding(many, 'n1')?.message, /disk-4 and 55 more on n1 are not mounted/)
})
