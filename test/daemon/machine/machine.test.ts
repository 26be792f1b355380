import t from 'tap'
import { isOnDisk } from '../../../src/daemon/machine/machine.ts'

const root = '22 1 0:21 / / rw,relatime - overlay overlay rw,upperdir=/mnt/upper'
const docker = '40 22 0:35 / /var/lib/docker rw - tmpfs tmpfs rw'
const disk = '50 22 254:3 / /var/lib/jangada-disk rw - ext4 /dev/vda3 rw'
const state = '51 22 254:3 /state /var/lib/jangada rw - ext4 /dev/vda3 rw'

t.test('a state directory in memory does not survive a restart', async (t) => {
  const directory = '/var/lib/jangada'
  t.equal(isOnDisk([root, docker, disk].join('\n'), directory), false)
  t.equal(isOnDisk([root, docker, disk, state].join('\n'), directory), true)
  const covered = '60 22 0:40 / /var/lib/jangada rw shared:5 - tmpfs tmpfs rw'
  t.equal(isOnDisk([root, state, covered].join('\n'), directory), false, 'the last mount wins')
  t.equal(isOnDisk('1 0 254:1 / / rw shared:1 - ext4 /dev/vda1 rw', directory), true)
  t.equal(isOnDisk('', directory), false)
})
