/** A container inherited the limit of open files from containerd, so one service had different limits on two machines. */
import t from 'tap'
import type { Ulimit } from '../../../src/base/units/container-spec.ts'
import { limits, machineWith, status } from '../../support/engine-machine.ts'

const nofile = (Soft: number, Hard: number): Ulimit => ({ Name: 'nofile', Soft, Hard })

t.test('a container gets the same limit whatever containerd has', async (t) => {
  for (const own of [limits(1024, 524_288), limits(1024, 4096), limits(2 ** 30, 2 ** 30)]) {
    const { limitsOf } = await machineWith(t, { 'proc/70/limits': own })
    t.same(await limitsOf(), [nofile(65_536, 524_288)])
  }
})

t.test('the limits of a unit stay', async (t) => {
  const { limitsOf } = await machineWith(t, {})
  const core = { Name: 'core', Soft: 0, Hard: 0 }
  t.same(await limitsOf(nofile(100, 200), core), [nofile(100, 200), core])
  t.same(await limitsOf(core), [core, nofile(65_536, 524_288)])
})

t.test('the limit is never higher than the engine can set', async (t) => {
  const low = { 'proc/70/limits': limits(1024, 20_000) }
  for (const [what, files] of Object.entries({
    'no capability': { ...low, 'proc/70/status': status(1, '000001fffeffffff') },
    'a user namespace': { ...low, 'proc/70/uid_map': '0 100000 65536\n' },
    'a low limit of the kernel': { 'proc/sys/fs/nr_open': '20000\n' },
    'dockerd has its own containerd': {
      'run/docker/containerd/containerd.pid': '90',
      'proc/90/status': status(80, '0'),
      'proc/90/limits': limits(1024, 20_000),
    },
  })) {
    const { limitsOf } = await machineWith(t, files)
    t.same(await limitsOf(), [nofile(20_000, 20_000)], what)
  }
})

t.test('a containerd in a container does not count', async (t) => {
  const nested = { 'proc/60/status': status(50, '0'), 'proc/60/limits': limits(10, 10) }
  const { limitsOf } = await machineWith(t, nested)
  t.same(await limitsOf(), [nofile(65_536, 524_288)])
})
