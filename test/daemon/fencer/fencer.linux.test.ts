/**
 * Runs the fencer as a process. It kills containers at their deadline, even if its agent exits or
 * hangs.
 */
import t, { type Test } from 'tap'
import { type ChildProcess, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rm, rmdir, writeFile } from 'node:fs/promises'
import net from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { FencerClient } from '../../../src/daemon/fencer/client.ts'
import { pidFile } from '../../../src/daemon/fencer/messages.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import { until } from '../../../rack/until.ts'
import { needsRoot } from '../../support/needs.ts'

t.setTimeout(300_000)
const clock = systemClock()
const program = path.join(import.meta.dirname, '../../../src/main.ts')
// FencerClient starts the fencer from `process.argv[1]`. Without this line it would start this test.
process.argv[1] = program

// The path of a socket has at most 107 bytes, which a directory in the clone may exceed.
const sockets = await mkdtemp(path.join(tmpdir(), 'jangada-fencer-'))
t.teardown(() => rm(sockets, { recursive: true }))
const socket = (): string => path.join(sockets, `${randomBytes(4).toString('hex')}.sock`)
const waitFor = (what: string, isTrue: () => Promise<boolean> | boolean): Promise<true> =>
  until(clock, { what, timeoutMs: 60_000, pollMs: 20 }, async () =>
    (await isTrue()) ? true : undefined,
  )

/**
 * The clock of an agent. `hold()` freezes it: time stands still, and timers of more than 100 ms take a minute. So the
 * client does not time out if the fencer starts or responds slowly on a busy computer, and a deadline does not come
 * closer while its request waits to be sent. The clock starts out frozen.
 */
function holdableClock(): Clock & { hold(): void; release(): void } {
  let heldAtMs: number | undefined = clock.monotonicMs()
  return {
    ...clock,
    monotonicMs: () => heldAtMs ?? clock.monotonicMs(),
    after: (delayMs, fire) =>
      clock.after(heldAtMs !== undefined && delayMs > 100 ? 60_000 : delayMs, fire),
    hold: () => {
      heldAtMs = clock.monotonicMs()
    },
    release: () => {
      heldAtMs = undefined
    },
  }
}

/** Creates a cgroup like that of a container, and moves `pid` into it. Tries the locations of cgroup v1 and v2. */
async function createCgroup(pid: number): Promise<{ id: string; remove: () => Promise<void> }> {
  const id = randomBytes(32).toString('hex')
  for (const mount of ['/sys/fs/cgroup/pids', '/sys/fs/cgroup']) {
    const directory = path.join(mount, id)
    try {
      await mkdir(directory)
      await writeFile(path.join(directory, 'cgroup.procs'), String(pid))
      return { id, remove: () => rmdir(directory) }
    } catch {
      await rmdir(directory).catch(() => undefined)
    }
  }
  throw new Error('cannot create a cgroup')
}

function sleeper(t: { readonly teardown: (end: () => void) => void }): ChildProcess {
  const child = spawn('sleep', ['600'], { stdio: 'ignore' })
  t.teardown(() => void child.kill('SIGKILL'))
  return child
}

async function killFencer(socketPath: string): Promise<void> {
  const pid = Number(await readFile(pidFile(socketPath), 'utf8').catch(() => '0'))
  if (pid > 0) process.kill(pid, 'SIGKILL')
}

t.test(
  'the fencer kills containers at its deadline, even if another agent has connected meanwhile',
  { skip: needsRoot },
  async (t) => {
    const socketFile = socket()
    t.teardown(() => killFencer(socketFile).catch(() => undefined))
    const child = sleeper(t)
    const { id, remove } = await createCgroup(child.pid ?? 0)
    t.teardown(() => remove().catch(() => undefined))
    const agentClock = holdableClock()
    const agent = new FencerClient(socketFile, agentClock)
    // The first request starts the fencer. Send it early, so that the startup time does not count against the deadline.
    await agent.send({ acknowledgedMs: undefined, guard: [], drop: [] })
    const guard = [{ id, unit: 'db.service', timeoutMs: 3000, graceMs: 0 }]
    agentClock.hold()
    const acknowledgedMs = agentClock.monotonicMs()
    t.match(await agent.send({ acknowledgedMs, guard, drop: [] }), { guarded: 1, fenced: [] })
    const secondAgent = new FencerClient(socketFile, agentClock)
    const response = await secondAgent.send({ acknowledgedMs: undefined, guard: [], drop: [] })
    t.match(response, { guarded: 1, fenced: [] }, 'another agent connects to the same fencer')
    await secondAgent.extendIfRunning(acknowledgedMs + 1500)
    t.equal(child.exitCode ?? child.signalCode, null)
    await waitFor('the process is killed', () => child.signalCode === 'SIGKILL')
    t.ok(clock.monotonicMs() >= acknowledgedMs + 4500)
    const { fenced } = await secondAgent.send({
      acknowledgedMs: acknowledgedMs + 60_000,
      guard,
      drop: [],
    })
    t.match(fenced, [{ id, unit: 'db.service' }], 'a later deadline does not undo the kill')
    const drop = { acknowledgedMs: undefined, guard: [], drop: [id] }
    t.match(
      (await secondAgent.send(drop)).fenced,
      [{ id }],
      'the response to the drop request still reports the container',
    )
    t.match(await secondAgent.send(drop), { fenced: [] })
  },
)

t.test(
  'a fencer without a deadline kills containers immediately',
  { skip: needsRoot },
  async (t) => {
    const socketFile = socket()
    t.teardown(() => killFencer(socketFile).catch(() => undefined))
    const child = sleeper(t)
    const { id, remove } = await createCgroup(child.pid ?? 0)
    t.teardown(() => remove().catch(() => undefined))
    const agent = new FencerClient(socketFile, holdableClock())
    const guard = [{ id, unit: 'db.service', timeoutMs: 3000, graceMs: 0 }]
    t.match(await agent.send({ acknowledgedMs: undefined, guard, drop: [] }), { guarded: 0 })
    await waitFor('the process is killed', () => child.signalCode === 'SIGKILL')
  },
)

/** A running fencer, its client, and a request that the fencer has answered once. */
async function stoppableFencer(t: Test) {
  const socketFile = socket()
  t.teardown(() => killFencer(socketFile).catch(() => undefined))
  const agentClock = holdableClock()
  const agent = new FencerClient(socketFile, agentClock)
  const request = { acknowledgedMs: clock.monotonicMs(), guard: [], drop: [] }
  await agent.send(request)
  const readPid = async (): Promise<number> => Number(await readFile(pidFile(socketFile), 'utf8'))
  return { agent, agentClock, request, socketFile, readPid, pid: await readPid() }
}

t.test('only a fencer that guards a container holds up a shutdown', async (t) => {
  const { agent, request, socketFile, readPid, pid } = await stoppableFencer(t)
  const id = randomBytes(32).toString('hex')
  await agent.send({
    ...request,
    guard: [{ id, unit: 'db.service', timeoutMs: 300_000, graceMs: 0 }],
  })
  process.kill(pid, 'SIGTERM')
  for (const _ of [1, 2]) t.match(await agent.send(request), { guarded: 1 })
  await agent.send({ ...request, drop: [id] })
  t.equal(await readPid(), pid)
  process.kill(pid, 'SIGTERM')
  // After a minute, it would exit anyway.
  await until(
    clock,
    { what: 'the fencer exits', timeoutMs: 50_000 },
    async () => !existsSync(socketFile) || undefined,
  )
})

t.test('a fencer that hangs is replaced', async (t) => {
  const { agent, agentClock, request, readPid, pid } = await stoppableFencer(t)
  process.kill(pid, 'SIGSTOP')
  agentClock.release()
  await t.rejects(agent.send(request), { code: 'JGD_FENCER_DOWN' })
  agentClock.hold()
  t.match(await agent.send(request), { fenced: [] }, 'the next fencer answers')
  t.not(await readPid(), pid)
})

t.test('a fencer that was suspended together with its agent is kept', async (t) => {
  const { agent, agentClock, request, readPid, pid } = await stoppableFencer(t)
  process.kill(pid, 'SIGSTOP')
  agentClock.release()
  const response = agent.send(request)
  // Wait until the client has written its request. Then block this process for longer than a fencer may take
  // to answer.
  await new Promise((resolve) => setTimeout(resolve, 100))
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500)
  agentClock.hold()
  process.kill(pid, 'SIGCONT')
  t.match(await response, { fenced: [] })
  t.equal(await readPid(), pid, 'it is the same process, and knows which containers it has fenced')
})

t.test('only the main process gets the stop signal', { skip: needsRoot }, async (t) => {
  const socketFile = socket()
  t.teardown(() => killFencer(socketFile).catch(() => undefined))
  // The worker ends with 138 if the signal has reached it, and otherwise with 143.
  const script = `trap 'kill $!; wait $!; exit $?' USR1; read go; sleep 600 & echo; while :; do wait; done`
  const main = spawn('sh', ['-c', script])
  t.teardown(() => void main.kill('SIGKILL'))
  const { id, remove } = await createCgroup(main.pid ?? 0)
  t.teardown(() => remove().catch(() => undefined))
  main.stdin.write('\n')
  await new Promise((resolve) => main.stdout.once('data', resolve))
  const guard = [{ id, unit: 'db.service', timeoutMs: 2000, graceMs: 60_000, stopSignal: 'usr1' }]
  await new FencerClient(socketFile, holdableClock()).send({
    acknowledgedMs: undefined,
    guard,
    drop: [],
  })
  await waitFor('the main process has exited', () => main.exitCode !== null)
  t.equal(main.exitCode, 143)
})

t.test('a lack of file descriptors is not taken for a missing fencer', async (t) => {
  const socketFile = socket()
  t.teardown(() => killFencer(socketFile))
  const request = { acknowledgedMs: undefined, guard: [], drop: [] }
  await new FencerClient(socketFile, holdableClock()).send(request)
  const { restore } = t.capture(net, 'connect', () => {
    restore()
    return new net.Socket().destroy(Object.assign(new Error('no descriptors'), { code: 'ENFILE' }))
  })
  const agent = new FencerClient(socketFile, holdableClock())
  await t.rejects(agent.send(request), { code: 'JGD_FENCER_DOWN' })
  await t.resolves(agent.send(request))
})
