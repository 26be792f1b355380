/**
 * Runs the container killer against a fake /proc and cgroup tree, for both cgroup versions,
 * and checks what is killed and written. Version 2 is also tested with the real kernel,
 * even if the local container engine uses version 1.
 */
import t from 'tap'
import { execFile } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { promisify } from 'node:util'
import { ContainerKiller } from '../../../src/platform/engine/container-killer.ts'
import { needsRoot } from '../../support/needs.ts'

const db = 'd'.repeat(64)
const web = 'e'.repeat(64)

async function createTree(processes: Readonly<Record<number, string>>) {
  const root = t.testdir()
  const proc = path.join(root, 'proc')
  const cgroups = path.join(root, 'cgroup')
  const killed: string[] = []
  const cgroupByPid = new Map(Object.entries(processes))
  await mkdir(proc)
  await mkdir(cgroups)
  await mkdir(path.join(proc, 'irq'))
  const write = async (): Promise<void> => {
    for (const [pid, cgroup] of cgroupByPid) {
      await mkdir(path.join(proc, pid), { recursive: true })
      await writeFile(path.join(proc, pid, 'cgroup'), cgroup)
    }
  }
  await write()
  const { rmSync } = await import('node:fs')
  const kill = (pid: number, signal: string | number): void => {
    killed.push(`${signal} ${pid}`)
    if (signal === 'SIGKILL') rmSync(path.join(proc, String(pid)), { recursive: true })
  }
  return { killer: new ContainerKiller({ proc, cgroups, kill }), cgroups, killed }
}

t.test('version 1: kills every process of the container, including nested cgroups', async (t) => {
  const cgroupsOf = (id: string, below = ''): string =>
    `5:pids:/docker/${id}${below}\n4:freezer:/docker/${id}${below}\n0::/\n`
  const { killer, cgroups, killed } = await createTree({
    7: cgroupsOf(db),
    8: cgroupsOf(db, '/inner'),
    9: cgroupsOf(web),
    10: '5:pids:/\n4:freezer:/\n0::/\n',
  })
  const state = path.join(cgroups, 'freezer/docker', db, 'freezer.state')
  await mkdir(path.dirname(state), { recursive: true })
  await writeFile(state, '-------')
  killer.terminate([{ id: db }])
  t.same(killed.splice(0), ['SIGTERM 7', 'SIGTERM 8'])
  t.same(killer.kill([db, 'f'.repeat(64)]), new Set([db]))
  t.same(killed, ['SIGKILL 7', 'SIGKILL 8'])
  t.match(await readFile(state, 'utf8'), /^THAWED/, 'the cgroup does not stay frozen')
  t.same(killer.kill([db]), new Set(), 'nothing is left')
})

t.test('version 2: kills the whole cgroup in one step, under systemd too', async (t) => {
  for (const cgroup of [`/docker/${db}`, `/system.slice/docker-${db}.scope`]) {
    const { killer, cgroups, killed } = await createTree({
      7: `0::${cgroup}/init\n`,
      9: `0::/docker/${web}\n`,
    })
    const file = path.join(cgroups, cgroup, 'cgroup.kill')
    await mkdir(path.dirname(file), { recursive: true })
    await writeFile(file, '')
    t.same(killer.kill([db]), new Set([db]))
    t.equal(await readFile(file, 'utf8'), '1')
    t.same(killed, [], 'the kernel kills the processes')
  }
})

t.test('version 2 on older kernels: kills one process after the other', async (t) => {
  const { killer, killed } = await createTree({ 7: `0::/docker/${db}\n` })
  killer.kill([db])
  t.same(killed, ['SIGKILL 7'])
})

t.test(
  'version 2 on a real kernel: kills forking processes, and no others',
  { skip: needsRoot },
  async (t) => {
    const script = path.join(import.meta.dirname, 'container-killer-unified.ts')
    const { stdout } = await promisify(execFile)(
      'unshare',
      [
        '--mount',
        ['--propagation', 'private'],
        ['--', process.execPath],
        [script, t.testdir()],
      ].flat(),
    )
    // `remaining` and `others`: the number of processes in the killed container, and in another one.
    const { killed, remaining, others } = JSON.parse(stdout) as Record<string, unknown>
    t.same({ killed, remaining }, { killed: [db], remaining: 0 })
    t.ok(Number(others) > 10, 'the other container keeps running')
  },
)
