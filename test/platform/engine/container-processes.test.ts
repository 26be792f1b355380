import t from 'tap'
import { containersWithProcesses } from '../../../src/platform/engine/container-processes.ts'

const [db, web, removed] = ['d', 'e', 'f'].map((digit) => digit.repeat(64)) as [
  string,
  string,
  string,
]

t.test('a container counts as running while one of its processes exists', async (t) => {
  const proc = t.testdir({
    7: { cgroup: `5:pids:/docker/${db}/inner\n0::/\n` },
    8: { cgroup: `0::/system.slice/docker-${web}.scope\n` },
    9: { cgroup: '0::/\n' },
    10: {},
    irq: {},
  })
  t.same(await containersWithProcesses([db, web, removed], proc), new Set([db, web]))
  t.same(await containersWithProcesses([removed], proc), new Set())
})
