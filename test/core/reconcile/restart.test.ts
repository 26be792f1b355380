/** What happens after the container of a unit has exited. */
import t from 'tap'
import type { UnitName } from '../../../src/base/ids.ts'
import { isFailedRun, restartDelayMs, shouldRestart } from '../../../src/core/reconcile/restart.ts'
import type { RestartPolicy } from '../../../src/base/units/lifecycle.ts'
import type { RunResult } from '../../../src/core/reconcile/types.ts'
import { summarize, TestMachine } from './helpers.ts'

const exitedWith = (exitCode: number): RunResult => ({ kind: 'exited', containerId: 'x', exitCode })

const startFailed = (timedOut: boolean): RunResult => ({
  kind: 'start-failed',
  fault: 'unknown',
  isImageFailure: false,
  timedOut,
  message: '',
})

/**
 * For each result: whether systemd 252 (252.39-1~deb12u2) restarts the service, and whether the unit counts as
 * failed. Each case was run under every `Restart=`, with `sh -c 'exit N'` in place of the
 * docker client.
 */
const systemdCases: readonly {
  readonly description: string
  readonly results: readonly RunResult[]
  readonly isFailure: boolean
  /** The values of `Restart=` under which the service starts again. */
  readonly restartedBy: string
}[] = [
  {
    description: 'exit code 0',
    results: [exitedWith(0)],
    isFailure: false,
    restartedBy: 'always on-success',
  },
  {
    description: 'any other exit code, including the shell’s 128+N codes for signals',
    results: [1, 2, 42, 125, 126, 127, 129, 130, 134, 137, 139, 141, 143, 255].map(exitedWith),
    isFailure: true,
    restartedBy: 'always on-failure',
  },
  {
    description: 'a removed container: docker run exits with 137',
    results: [{ kind: 'vanished', containerId: 'x' }],
    isFailure: true,
    restartedBy: 'always on-failure',
  },
  {
    description: 'ExecStartPre= fails',
    results: [startFailed(false)],
    isFailure: true,
    restartedBy: 'always on-failure',
  },
  {
    description: 'ExecStartPre= takes longer than TimeoutStartSec=',
    results: [startFailed(true)],
    isFailure: true,
    restartedBy: 'always on-failure on-abnormal',
  },
]

t.test('a unit restarts in the cases in which systemd restarts it', async (t) => {
  const policies: readonly RestartPolicy[] = [
    'no',
    'always',
    'on-success',
    'on-failure',
    'on-abnormal',
    'on-abort',
  ]
  const policiesThatRestart = (result: RunResult, ignoreFailure: boolean): string =>
    policies.filter((restart) => shouldRestart(result, { restart, ignoreFailure })).join(' ')
  for (const { description, results, isFailure, restartedBy: expected } of systemdCases) {
    for (const each of results) {
      const what = `${description} ${each.kind === 'exited' ? each.exitCode : ''}`
      t.equal(policiesThatRestart(each, false), expected, what)
      t.equal(isFailedRun(each, false), isFailure, what)
      if (each.kind === 'start-failed') continue
      t.equal(policiesThatRestart(each, true), 'always on-success', `with ExecStart=-: ${what}`)
      t.notOk(isFailedRun(each, true), `with ExecStart=-: ${what}`)
    }
  }
  t.ok(
    isFailedRun(startFailed(false), true),
    'the - prefix does not cover a container that was never created',
  )
})

t.test('an image that could not be pulled is pulled again under every policy', async (t) => {
  const failure = {
    kind: 'start-failed',
    fault: 'unknown',
    isImageFailure: true,
    timedOut: false,
    message: '',
  } as const
  for (const restart of ['no', 'on-success', 'on-abort'] as const) {
    t.ok(shouldRestart(failure, { restart, ignoreFailure: false }), restart)
    const limited = { ...failure, timedOut: true }
    t.notOk(
      shouldRestart(limited, { restart, ignoreFailure: false }),
      'there is no retry if the start timed out',
    )
  }
})

// The leader concludes from a restart that the unit has run, and starts the units that depend on it.
t.test('another attempt to pull the image is no restart', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service')
  machine.reconcile()
  for (const attempt of [1, 2]) {
    machine.failStart('db.service', 'no such image', true)
    machine.nowMs += 60_000
    t.match(machine.reconcile(), [{ kind: 'start', restarts: 0 }], `after ${attempt} failed`)
  }
})

t.test('restart delays double, up to a minute, and are at least 100 ms', async (t) => {
  const delayAfter = (restartDelay: number, failures: number): number =>
    restartDelayMs({ restartDelayMs: restartDelay }, failures)
  t.same(
    [1, 2, 3, 4].map((failures) => delayAfter(100, failures)),
    [100, 200, 400, 800],
  )
  t.equal(delayAfter(100, 1000), 60_000)
  t.equal(delayAfter(0, 1), 100)
  t.equal(delayAfter(300_000, 5), 300_000, 'a longer configured delay is kept')
})

t.test('a unit that fails repeatedly is restarted indefinitely, with backoff', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { restart: 'on-failure' } })
  t.same(summarize(machine.settle()), ['start web.service'])
  const pauses: number[] = []
  for (let failures = 0; failures < 12; failures += 1) {
    machine.exit(machine.idOf('web.service'), 1)
    t.same(machine.reconcile(), [], 'it does not restart immediately')
    t.equal(machine.state('web.service'), 'activating/auto-restart')
    t.match(machine.message('web.service'), /exit code 1/)
    const atMs = machine.lastResult?.nextReconcileMs ?? Infinity
    pauses.push(atMs - machine.nowMs)
    machine.nowMs = atMs - 1
    t.same(machine.reconcile(), [], 'it does not restart a millisecond early')
    machine.nowMs = atMs
    // The container exits before any reconciliation sees it running.
    t.same(summarize(machine.reconcile()), ['start web.service'])
    machine.carryOut(machine.lastResult?.actions[0] as never)
  }
  t.same(pauses.slice(0, 5), [100, 200, 400, 800, 1600])
  t.equal(pauses.at(-1), 60_000)
  t.same(machine.settle(), [])
  t.equal(machine.lastResult?.unitStates.get('web.service' as UnitName)?.restarts, 12)
  machine.nowMs += 10_000
  machine.exit(machine.idOf('web.service'), 1)
  machine.reconcile()
  t.equal(
    (machine.lastResult?.nextReconcileMs ?? 0) - machine.nowMs,
    100,
    'a steady run resets the delay',
  )
})

t.test('a crash loop is reported; a long run or a clean exit resets the count', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { restart: 'always' } })
  const crashLoop = (): string | undefined =>
    machine.lastResult?.unitStates.get('web.service' as UnitName)?.crashLoop
  const runAndExit = (exitCode: number, afterMs: number): void => {
    machine.nowMs = Math.max(machine.nowMs, machine.lastResult?.nextReconcileMs ?? 0)
    machine.settle()
    machine.nowMs += afterMs
    machine.exit(machine.idOf('web.service'), exitCode)
    machine.reconcile()
  }
  machine.settle()
  for (let at = 0; at < 4; at += 1) runAndExit(1, 1000)
  t.equal(crashLoop(), undefined, 'four failures are not enough')
  runAndExit(1, 1000)
  t.equal(crashLoop(), 'run')
  runAndExit(0, 1000)
  t.equal(crashLoop(), undefined, 'a clean exit resets the count')
  for (let at = 0; at < 4; at += 1) runAndExit(1, 1000)
  runAndExit(1, 60_000)
  t.equal(crashLoop(), undefined, 'a run of a minute resets the count')
  for (let at = 0; at < 4; at += 1) runAndExit(1, 1000)
  t.equal(crashLoop(), 'run')
})

t.test('restarts of the agent neither forget a failure nor count it twice', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { restart: 'always' } })
  const states = []
  for (let at = 0; at < 5; at += 1) {
    machine.nowMs = Math.max(machine.nowMs, machine.lastResult?.nextReconcileMs ?? 0)
    machine.settle()
    machine.restartAgent()
    machine.exit(machine.idOf('web.service'), 1)
    machine.reconcile()
    machine.restartAgent()
    machine.placeWith('web.service', { kind: 'reading' })
    machine.reconcile()
    machine.place('web.service', { rules: { restart: 'always' } })
    machine.reconcile()
    states.push(machine.lastResult?.unitStates.get('web.service' as UnitName))
  }
  t.same(
    states.map((each) => each?.crashLoop ?? each?.restarts),
    [0, 1, 2, 3, 'run'],
  )
})

t.test('the pause after a failed start outlasts a restart of the agent', async (t) => {
  for (const isImageFailure of [false, true]) {
    const machine = new TestMachine()
    const shown = () => [machine.state('web.service'), machine.message('web.service')]
    machine.place('web.service', { rules: { restart: 'always' } })
    machine.reconcile()
    for (let at = 0; at < 3; at += 1) machine.failStart('web.service', 'refused', isImageFailure)
    machine.reconcile()
    const before = shown()
    machine.restartAgent()
    t.same(machine.reconcile(), [])
    t.same(shown(), before)
    machine.nowMs += 400
    t.same(summarize(machine.reconcile()), ['start web.service'])
  }
})

t.test('a crash loop goes on after a reboot, unless its container ran until then', async (t) => {
  for (const isRunning of [false, true]) {
    const machine = new TestMachine()
    machine.place('web.service', { rules: { restart: 'always' } })
    const crash = (): void => {
      machine.settle()
      machine.exit(machine.idOf('web.service'), 1)
      machine.reconcile()
      machine.nowMs += 10_000
    }
    for (let at = 0; at < 4; at += 1) crash()
    if (isRunning) machine.settle()
    machine.powerCycle()
    crash()
    const state = machine.lastResult?.unitStates.get('web.service' as UnitName)
    t.equal(state?.crashLoop, isRunning ? undefined : 'run')
  }
})

t.test('a restart of the agent does not prolong a pause', async (t) => {
  for (const hasStarted of [false, true]) {
    const machine = new TestMachine()
    machine.place('web.service', { rules: { restart: 'always', restartDelayMs: 60_000 } })
    machine.reconcile()
    if (hasStarted) machine.exit(machine.run('web.service', {}), 1)
    else for (let at = 0; at < 2; at += 1) machine.failStart('web.service', 'refused')
    machine.reconcile()
    const endMs = machine.lastResult?.nextReconcileMs
    machine.restartAgent()
    machine.nowMs += 40_000
    t.same(machine.reconcile(), [])
    t.equal(machine.lastResult?.nextReconcileMs, endMs)
  }
})

t.test('an ended unit stays ended after an agent restart', async (t) => {
  const machine = new TestMachine()
  machine.place('job.service')
  machine.place('bad.service')
  machine.place('forgiven.service', { rules: { ignoreFailure: true } })
  machine.settle()
  machine.exit(machine.idOf('job.service'), 0)
  machine.exit(machine.idOf('bad.service'), 3)
  machine.exit(machine.idOf('forgiven.service'), 3)
  for (const agent of ['the same agent', 'a new agent']) {
    t.same(machine.settle(), [], agent)
    t.equal(machine.state('job.service'), 'inactive/dead')
    t.equal(machine.state('bad.service'), 'failed/failed')
    t.equal(machine.message('bad.service'), 'exit code 3')
    t.equal(machine.state('forgiven.service'), 'inactive/dead')
    machine.restartAgent()
  }
  t.equal(machine.containers.length, 3, 'containers are kept, so that their output can be read')
})

for (const next of [
  'the same agent',
  'a new agent',
  'a new agent without the reports of the previous one',
]) {
  const isKnown = next !== 'a new agent without the reports of the previous one'
  const fate = isKnown ? 'stays ended' : 'runs again'
  t.test(`an ended job ${fate} after an engine restart, with ${next}`, async (t) => {
    const machine = new TestMachine()
    machine.engineInstance = 1
    for (const unit of ['job.service', 'web.service']) machine.place(unit)
    machine.settle()
    machine.exit(machine.idOf('job.service'), 0)
    machine.settle()
    machine.nowMs += 1000
    machine.restartEngine()
    if (next !== 'the same agent') machine.restartAgent(next === 'a new agent')
    const expected = isKnown ? ['start web.service'] : ['start job.service', 'start web.service']
    t.same(
      summarize(machine.settle()),
      expected,
      'containers run again if the engine restart may have stopped them',
    )
    if (!isKnown) return
    machine.nowMs += 60_000
    t.same(machine.settle(), [])
    const isFinal = (unit: string): boolean =>
      machine.lastResult?.unitStates.get(unit as UnitName)?.final === true
    t.ok(isFinal('job.service'))
    t.equal(machine.state('web.service'), 'active/running')
  })
}

t.test('a job that ends while no agent runs stays ended', async (t) => {
  const machine = new TestMachine()
  machine.engineInstance = 1
  machine.place('job.service')
  machine.settle()
  machine.restartAgent()
  machine.exit(machine.idOf('job.service'), 0)
  t.same(machine.settle(), [])
  t.equal(machine.state('job.service'), 'inactive/dead')
})

t.test('an exit caused by an engine restart does not count as a failure', async (t) => {
  const machine = new TestMachine()
  machine.engineInstance = 1
  machine.place('web.service', { rules: { restart: 'always' } })
  machine.settle()
  for (let restart = 0; restart < 10; restart += 1) {
    machine.restartEngine()
    t.same(summarize(machine.settle()), ['start web.service'], 'it starts again immediately')
  }
  t.equal(machine.lastResult?.unitStates.get('web.service' as UnitName)?.restarts, 0)
})

t.test(
  'the state active (exited) survives container removal and agent restarts, but not a reboot',
  async (t) => {
    const machine = new TestMachine()
    machine.place('net.service', { rules: { remainsAfterExit: true } })
    machine.settle()
    machine.exit(machine.idOf('net.service'), 0)
    machine.settle()
    machine.remove(machine.idOf('net.service'))
    for (const agent of ['the same agent', 'a new agent', 'the next one']) {
      t.same(machine.settle(), [], agent)
      t.equal(machine.state('net.service'), 'active/exited')
      machine.restartAgent()
    }
    machine.powerCycle()
    t.same(
      summarize(machine.settle()),
      ['start net.service'],
      'it runs again at boot, as in systemd',
    )
    machine.exit(machine.idOf('net.service'), 0)
    machine.settle()
    machine.restartAgent()
    machine.place('net.service', { generation: 9, rules: { remainsAfterExit: true } })
    t.same(summarize(machine.settle()), ['start net.service'], 'the unit has a new placement')
  },
)

t.test('after a power cut, all units that are placed here start again', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service')
  machine.settle()
  machine.powerCycle()
  t.same(summarize(machine.settle()), ['start web.service'], 'it starts even with Restart=no')
  t.equal(machine.containers.length, 1)
})

t.test(
  'a unit that is placed here again starts again, whatever the result of its last run',
  async (t) => {
    const machine = new TestMachine()
    machine.place('web.service', { generation: 5 })
    machine.settle()
    machine.exit(machine.idOf('web.service'), 1)
    machine.settle()
    machine.place('web.service', { generation: 9 })
    t.same(summarize(machine.settle()), ['start web.service'])
  },
)

t.test('a failed start counts as a failed run', async (t) => {
  const machine = new TestMachine()
  machine.place('once.service')
  machine.place('again.service', { rules: { restart: 'always' } })
  machine.reconcile()
  machine.failStart('once.service', 'JGD_IMAGE_MISSING: busybox is not on this machine')
  machine.failStart('again.service', 'JGD_IMAGE_MISSING: busybox is not on this machine')
  t.same(machine.reconcile(), [])
  t.equal(machine.state('once.service'), 'failed/failed')
  t.match(machine.message('once.service'), /JGD_IMAGE_MISSING/)
  t.equal(machine.state('again.service'), 'activating/auto-restart')
  t.match(machine.message('again.service'), /JGD_IMAGE_MISSING/)
  machine.nowMs += 100
  t.same(summarize(machine.settle()), ['start again.service'])
})

t.test('a container that was removed by hand counts as a failed run', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { restart: 'always' } })
  machine.place('job.service')
  machine.settle()
  machine.remove(machine.idOf('web.service'))
  machine.remove(machine.idOf('job.service'))
  t.same(machine.reconcile(), [])
  t.equal(machine.state('job.service'), 'failed/failed')
  machine.nowMs += 100
  t.same(summarize(machine.settle()), ['start web.service'])
})

t.test('an exit while the agent stops the unit does not count as a failure', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service', { rules: { restart: 'always' } })
  machine.place('web.service', { rules: { bindsTo: ['db.service'] } })
  machine.settle()
  machine.exit(machine.idOf('db.service'), 1)
  t.same(summarize(machine.reconcile()), ['remove web.service'])
  // The engine stopped the container but failed to remove it.
  machine.exit(machine.idOf('web.service'), 143)
  t.same(summarize(machine.reconcile()), [])
  t.equal(machine.state('web.service'), 'activating/waiting')
  machine.nowMs += 100
  t.same(summarize(machine.settle()), ['start db.service', 'start web.service'])
  t.equal(machine.containers.length, 2)
})
