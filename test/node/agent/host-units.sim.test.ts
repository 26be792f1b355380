/**
 * Host units in simulated clusters: permissions, placement, failover, fencing, and dependencies on containers. A
 * sidekick, as in fleet, is a helper unit that is bound to another unit.
 */
import t from 'tap'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { startCluster, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import {
  destroyUnit,
  machinesRunning,
  request,
  setDesiredState,
  startUnit,
  unitFile,
  unitRows,
} from '../../sim/helpers/unit-helpers.ts'

t.setTimeout(300_000)

const longMs = 20_000
const daemon = (rules = '', unit = ''): string =>
  `[Unit]\n${unit}\n[Service]\nRestart=always\nExecStart=/opt/bin/agent\n[X-Fleet]\n${rules}\n`
const oneshotFile = '[Service]\nType=oneshot\nExecStart=/bin/true\n'

const setHostUnits = (cluster: SimulatedCluster, value: string): Promise<unknown> =>
  request(cluster, 'PATCH', '/v1/settings', { settings: { 'host-units': value } })

async function startWithHostUnits(machines = 3): Promise<SimulatedCluster> {
  const cluster = await startCluster(machines, 3)
  await setHostUnits(cluster, 'on')
  return cluster
}

const activeOn = (cluster: SimulatedCluster, unit: string): SimulatedMachine[] =>
  cluster.machines.filter(({ systemd }) => systemd.isActive(unit))
const runCountOf = (cluster: SimulatedCluster, unit: string): number =>
  cluster.machines.flatMap(({ systemd }) => systemd.runs).filter((each) => each === unit).length

async function until(
  cluster: SimulatedCluster,
  what: string,
  condition: () => boolean,
): Promise<void> {
  if (!(await cluster.runUntil(condition, timeoutMs))) throw new Error(`not true in time: ${what}`)
}

async function waitForActiveMachine(
  cluster: SimulatedCluster,
  unit: string,
): Promise<SimulatedMachine> {
  await until(cluster, `${unit} is active`, () => activeOn(cluster, unit).length === 1)
  return activeOn(cluster, unit)[0]!
}

async function stateOf(cluster: SimulatedCluster, unit: string): Promise<string> {
  await cluster.runFor(1500)
  const [row] = await unitRows(cluster, unit)
  return `${row?.active}/${row?.sub} ${row?.message}`.trim()
}

t.test(
  'host units are refused until the setting is on, and running ones survive when it is turned off',
  async (t) => {
    const cluster = await startCluster(3, 3)
    await t.rejects(
      startUnit(cluster, 'agent.service', daemon()),
      /host units are off.*line 5: ExecStart=.*host-units=on/,
    )
    await setHostUnits(cluster, 'on')
    await startUnit(cluster, 'agent.service', daemon())
    await waitForActiveMachine(cluster, 'agent.service')
    await setHostUnits(cluster, 'off')
    t.equal(await stateOf(cluster, 'agent.service'), 'active/running')
    await setDesiredState(cluster, 'agent.service', 'loaded')
    t.equal(await stateOf(cluster, 'agent.service'), 'inactive/dead', 'it can be stopped')
    await setDesiredState(cluster, 'agent.service', 'launched')
    t.equal(await stateOf(cluster, 'agent.service'), 'active/running', 'it can be started again')
    await setDesiredState(cluster, 'agent.service', 'inactive')
    await t.rejects(setDesiredState(cluster, 'agent.service', 'launched'), /host units are off/)
  },
)

t.test(
  'a host unit survives a restart of the agent, moves after a power cut, and leaves no file',
  async (t) => {
    const cluster = await startWithHostUnits()
    await startUnit(cluster, 'agent.service', daemon())
    const first = await waitForActiveMachine(cluster, 'agent.service')
    first.crash()
    first.start()
    await cluster.runFor(longMs)
    t.equal(runCountOf(cluster, 'agent.service'), 1)
    first.losePower()
    const second = await waitForActiveMachine(cluster, 'agent.service')
    first.restorePower()
    await cluster.runFor(longMs)
    t.same(
      activeOn(cluster, 'agent.service').map(({ name }) => name),
      [second.name],
    )
    await destroyUnit(cluster, 'agent.service')
    await until(
      cluster,
      'the file is gone',
      () => second.systemd.fileOf('agent.service') === undefined,
    )
  },
)

t.test(
  'with Fencing=stop, a partition never lets the unit run twice, even if the agent is dead',
  async (t) => {
    const cluster = await startWithHostUnits(5)
    await startUnit(cluster, 'only.service', daemon('Fencing=stop'))
    for (const killsAgent of [false, true, false]) {
      const machine = await waitForActiveMachine(cluster, 'only.service')
      const others = cluster.machines.filter((each) => each !== machine)
      cluster.network.partition(
        [machine.host],
        others.map(({ host }) => host),
      )
      if (killsAgent) machine.crash()
      let copiesMax = 0
      const count = (): number =>
        (copiesMax = Math.max(copiesMax, activeOn(cluster, 'only.service').length))
      await until(
        cluster,
        'it runs elsewhere',
        () => count() > 0 && others.some(({ systemd }) => systemd.isActive('only.service')),
      )
      await cluster.runUntil(() => count() > 1, 5000)
      cluster.network.healAll()
      if (killsAgent) machine.start()
      await cluster.runUntil(() => count() > 1, longMs)
      t.equal(copiesMax, 1)
      t.equal(machine.systemd.fileOf('only.service'), undefined)
    }
  },
)

t.test('a fenced unit starts again on its machine when no other machine may take it', async (t) => {
  const cluster = await startWithHostUnits()
  const [machine, ...others] = cluster.machines as [SimulatedMachine, ...SimulatedMachine[]]
  await startUnit(cluster, 'only.service', daemon(`Fencing=stop\nMachineID=${machine.id}`))
  await waitForActiveMachine(cluster, 'only.service')
  cluster.network.partition(
    [machine.host],
    others.map(({ host }) => host),
  )
  await until(cluster, 'it is killed', () => !machine.systemd.isActive('only.service'))
  cluster.network.healAll()
  await waitForActiveMachine(cluster, 'only.service')
  await cluster.runFor(longMs)
  t.equal(runCountOf(cluster, 'only.service'), 2)
})

t.test(
  'a sidekick starts after its container, stops with it, and comes back with it',
  async (t) => {
    const cluster = await startWithHostUnits()
    const sidekick = daemon(
      'MachineOf=web.service',
      'BindsTo=web.service docker.service\nAfter=web.service',
    )
    await startUnit(cluster, 'announce.service', sidekick.replace('Restart=always', ''))
    await startUnit(
      cluster,
      'web.service',
      `[Unit]\nRequires=announce.service\nBefore=announce.service\n${unitFile('')}`,
    )
    const machine = await waitForActiveMachine(cluster, 'announce.service')
    t.same(machinesRunning(cluster, 'web.service'), [machine.name])
    t.match(machine.systemd.fileOf('announce.service'), /^BindsTo=$/m)
    await setDesiredState(cluster, 'web.service', 'loaded')
    t.match(await stateOf(cluster, 'announce.service'), /waiting needs web.service/)
    t.same(activeOn(cluster, 'announce.service'), [])
    await setDesiredState(cluster, 'web.service', 'launched')
    await waitForActiveMachine(cluster, 'announce.service')
  },
)

t.test(
  'a container waits for a required oneshot service, and that service runs only once',
  async (t) => {
    const cluster = await startWithHostUnits()
    await startUnit(cluster, 'prepare.service', oneshotFile)
    await startUnit(
      cluster,
      'web.service',
      `[Unit]\nRequires=prepare.service\n${unitFile('MachineOf=prepare.service')}`,
    )
    await until(cluster, 'web runs', () => machinesRunning(cluster, 'web.service').length === 1)
    t.equal(runCountOf(cluster, 'prepare.service'), 1)
    await destroyUnit(cluster, 'web.service')
    await cluster.runFor(5000)
    cluster.machines.find(({ systemd }) => systemd.runs.length > 0)?.losePower()
    await cluster.runFor(longMs)
    t.equal(runCountOf(cluster, 'prepare.service'), 1)
  },
)

t.test('a unit moves when systemd gives up restarting it', async (t) => {
  const cluster = await startWithHostUnits()
  await startUnit(cluster, 'broken.service', daemon().replace('/opt/bin/agent', '/bin/false'))
  await until(
    cluster,
    'a second machine tries it',
    () => cluster.machines.filter(({ systemd }) => systemd.runs.length > 0).length === 2,
  )
  t.pass()
})

t.test(
  'the agent starts a unit with Restart=always again after somebody has stopped it',
  async (t) => {
    const cluster = await startWithHostUnits()
    await startUnit(cluster, 'agent.service', daemon())
    const { systemd } = await waitForActiveMachine(cluster, 'agent.service')
    systemd.stop('agent.service')
    await waitForActiveMachine(cluster, 'agent.service')
    systemd.isAnswering = false
    await cluster.runFor(longMs)
    t.equal(await stateOf(cluster, 'agent.service'), 'unknown/unknown systemd does not answer')
    systemd.isAnswering = true
    await cluster.runFor(longMs)
    t.equal(await stateOf(cluster, 'agent.service'), 'active/running')
    t.equal(runCountOf(cluster, 'agent.service'), 2)
  },
)

t.test(
  'a container service with a timer runs as a host unit, and only systemd starts it',
  async (t) => {
    const cluster = await startWithHostUnits()
    await startUnit(cluster, 'backup.timer', '[Timer]\nOnCalendar=daily\n')
    t.match(await stateOf(cluster, 'backup.timer'), /needs backup.service on this machine/)
    await request(cluster, 'PUT', '/v1/units/backup.service', {
      file: unitFile('MachineOf=backup.timer\nFencing=stop'),
      desired: 'loaded',
    })
    const { systemd } = await waitForActiveMachine(cluster, 'backup.timer')
    t.equal(await stateOf(cluster, 'backup.service'), 'inactive/dead')
    systemd.start('backup.service')
    await cluster.runFor(longMs)
    t.equal(await stateOf(cluster, 'backup.service'), 'active/running')
    t.same(machinesRunning(cluster, 'backup.service'), [])
  },
)

t.test(
  'a timer cannot activate a container unit that was submitted without the permission for host units',
  async (t) => {
    const cluster = await startCluster(3, 3)
    await request(cluster, 'PUT', '/v1/units/backup.service', {
      file: unitFile(''),
      desired: 'loaded',
    })
    await setHostUnits(cluster, 'on')
    await startUnit(
      cluster,
      'backup.timer',
      '[Timer]\nOnCalendar=daily\n[X-Fleet]\nMachineOf=backup.service\n',
    )
    t.match(
      await stateOf(cluster, 'backup.timer'),
      /cannot activate the container unit backup.service: add RunAs=host/,
    )
    t.notOk(cluster.machines.some(({ systemd }) => systemd.fileOf('backup.service')))
  },
)

t.test('a unit that switches between container and host unit never runs as both', async (t) => {
  const cluster = await startWithHostUnits()
  const copies = (): number[] => [
    machinesRunning(cluster, 'web.service').length,
    activeOn(cluster, 'web.service').length,
  ]
  await startUnit(cluster, 'web.service', unitFile(''))
  await until(cluster, 'the container runs', () => copies().join() === '1,0')
  for (const [file, expected] of [
    [daemon(), '0,1'],
    [unitFile(''), '1,0'],
  ]) {
    await request(cluster, 'PUT', '/v1/units/web.service', {
      file,
      replace: true,
      desired: 'launched',
    })
    await until(cluster, 'the new kind runs', () => [expected, '1,1'].includes(copies().join()))
    t.equal(copies().join(), expected)
  }
})

t.test('a host unit never replaces a systemd unit that the machine already has', async (t) => {
  const cluster = await startWithHostUnits()
  for (const { systemd } of cluster.machines) systemd.machineUnits.add('ssh.service')
  await startUnit(cluster, 'ssh.service', daemon())
  t.match(
    await stateOf(cluster, 'ssh.service'),
    /^failed.*the machine has a unit ssh.service of its own/,
  )
  t.notOk(cluster.machines.some(({ systemd }) => systemd.fileOf('ssh.service')))
})

t.test(
  'a script that has finished stays finished, and does not delay a reboot for an upgrade',
  async (t) => {
    const cluster = await startWithHostUnits()
    await startUnit(cluster, 'job.service', '[Service]\nExecStart=/bin/true\n')
    await cluster.runFor(longMs)
    const machine = cluster.machines.find(({ systemd }) => systemd.runs.length > 0)!
    t.same(machine.process?.agent?.busyUnits(), [])
    machine.losePower()
    await cluster.runFor(longMs)
    t.equal(runCountOf(cluster, 'job.service'), 1)
  },
)

t.test(
  'a script that ends because the engine restarts is started again when the engine is back',
  async (t) => {
    const cluster = await startWithHostUnits()
    const [machine] = cluster.machines as [SimulatedMachine]
    const script = `[Unit]\nRequires=docker.service\n[Service]\nExecStart=/opt/bin/run-docker\n[X-Fleet]\nMachineID=${machine.id}\n`
    await startUnit(cluster, 'script.service', script)
    await waitForActiveMachine(cluster, 'script.service')
    machine.engine.crash()
    machine.systemd.stop('script.service')
    t.equal(
      await stateOf(cluster, 'script.service'),
      'activating/waiting waits for the container engine',
    )
    await cluster.runFor(longMs)
    machine.engine.restart()
    await waitForActiveMachine(cluster, 'script.service')
  },
)

t.test(
  'a container unit does not become a host unit while its engine cannot stop the container',
  async (t) => {
    const cluster = await startWithHostUnits()
    const [machine] = cluster.machines as [SimulatedMachine]
    const pinned = `MachineID=${machine.id}`
    await startUnit(cluster, 'web.service', unitFile(pinned))
    await until(
      cluster,
      'the container runs',
      () => machinesRunning(cluster, 'web.service').length === 1,
    )
    machine.engine.crash()
    await request(cluster, 'PUT', '/v1/units/web.service', {
      file: daemon(pinned),
      replace: true,
      desired: 'launched',
    })
    await cluster.runFor(longMs)
    t.same(activeOn(cluster, 'web.service'), [])
    machine.engine.restart()
    await waitForActiveMachine(cluster, 'web.service')
    t.same(machinesRunning(cluster, 'web.service'), [])
  },
)

t.test('a container starts the loaded sidekick that it requires, as under fleet', async (t) => {
  const cluster = await startWithHostUnits()
  const file = daemon('MachineOf=web.service', 'BindsTo=web.service\nAfter=web.service')
  await request(cluster, 'PUT', '/v1/units/announce.service', { file, desired: 'loaded' })
  await startUnit(cluster, 'web.service', `[Unit]\nRequires=announce.service\n${unitFile('')}`)
  await waitForActiveMachine(cluster, 'announce.service')
  await setDesiredState(cluster, 'web.service', 'loaded')
  t.equal(await stateOf(cluster, 'announce.service'), 'inactive/dead')
})

t.test(
  'as under fleet, stopping a loaded unit has no effect if systemd has started it as a dependency',
  async (t) => {
    const cluster = await startWithHostUnits()
    await request(cluster, 'PUT', '/v1/units/cache.service', { file: daemon(), desired: 'loaded' })
    await startUnit(
      cluster,
      'app.service',
      daemon('MachineOf=cache.service', 'Requires=cache.service'),
    )
    await waitForActiveMachine(cluster, 'cache.service')
    await setDesiredState(cluster, 'cache.service', 'loaded')
    t.equal(await stateOf(cluster, 'cache.service'), 'active/running')
    await setDesiredState(cluster, 'cache.service', 'inactive')
    await until(cluster, 'unload stops it', () => activeOn(cluster, 'cache.service').length === 0)
  },
)

const kinds = {
  container: (rules = '', unit = '') => `[Unit]\n${unit}\n${unitFile(rules)}`,
  'host unit': daemon,
}

for (const [appKind, appFile] of Object.entries(kinds)) {
  for (const [cacheKind, cacheFile] of Object.entries(kinds)) {
    t.test(`a ${appKind} stops and starts with the ${cacheKind} that it requires`, async (t) => {
      const cluster = await startWithHostUnits()
      const machine = cluster.machines[0]!
      const here = `MachineID=${machine.id}`
      const names = ['cache.service', 'app.service', 'proxy.service']
      const running = async (): Promise<string[]> => {
        await cluster.runFor(longMs)
        return names.filter(
          (name) => machine.systemd.isActive(name) || machinesRunning(cluster, name).length > 0,
        )
      }
      await startUnit(cluster, 'cache.service', cacheFile(here))
      await startUnit(cluster, 'app.service', appFile(here, 'Requires=cache.service'))
      await startUnit(cluster, 'proxy.service', kinds.container(here, 'Requires=app.service'))
      t.strictSame(await running(), names)
      await setDesiredState(cluster, 'cache.service', 'loaded')
      t.strictSame(await running(), [])
      t.equal(
        await stateOf(cluster, 'app.service'),
        'activating/waiting needs cache.service, which was stopped: start that unit',
      )
      machine.crash()
      machine.start()
      t.strictSame(await running(), [], 'the units stay stopped after an agent restart')
      await setDesiredState(cluster, 'cache.service', 'launched')
      t.strictSame(await running(), names)
    })
  }
}

t.test('starting a container also starts the stopped sidekick that it requires', async (t) => {
  const cluster = await startWithHostUnits()
  await startUnit(
    cluster,
    'announce.service',
    daemon('MachineOf=web.service', 'BindsTo=web.service'),
  )
  await startUnit(cluster, 'web.service', kinds.container('', 'Requires=announce.service'))
  await waitForActiveMachine(cluster, 'announce.service')
  await setDesiredState(cluster, 'web.service', 'loaded')
  await setDesiredState(cluster, 'announce.service', 'loaded')
  t.equal(await stateOf(cluster, 'announce.service'), 'inactive/dead')
  await setDesiredState(cluster, 'web.service', 'launched')
  await waitForActiveMachine(cluster, 'announce.service')
  t.equal(await stateOf(cluster, 'web.service'), 'active/running')
})

t.test('stopping a finished oneshot unit does not stop the unit that requires it', async (t) => {
  const cluster = await startWithHostUnits()
  await startUnit(cluster, 'prepare.service', oneshotFile)
  await startUnit(
    cluster,
    'web.service',
    kinds.container('MachineOf=prepare.service', 'Requires=prepare.service'),
  )
  await cluster.runFor(longMs)
  await setDesiredState(cluster, 'prepare.service', 'loaded')
  t.equal(await stateOf(cluster, 'web.service'), 'active/running')
  t.equal(runCountOf(cluster, 'prepare.service'), 1)
})

t.test('oneshot units do not run again when a user restarts a related unit', async (t) => {
  const cluster = await startWithHostUnits()
  const here = `MachineID=${cluster.machines[0]!.id}`
  const file = `${oneshotFile}[X-Fleet]\n${here}\n`
  await startUnit(cluster, 'db.service', kinds.container(here))
  await request(cluster, 'PUT', '/v1/units/prepare.service', { file, desired: 'loaded' })
  await startUnit(
    cluster,
    'web.service',
    kinds.container(here, 'Requires=db.service prepare.service'),
  )
  await cluster.runFor(longMs)
  await startUnit(cluster, 'migrate.service', `[Unit]\nRequires=db.service\n${file}`)
  await until(cluster, 'the job runs', () => runCountOf(cluster, 'migrate.service') === 1)
  for (const desired of ['loaded', 'launched'] as const) {
    await setDesiredState(cluster, 'db.service', desired)
    await cluster.runFor(longMs)
  }
  t.equal(
    runCountOf(cluster, 'migrate.service'),
    1,
    'migrate.service ran once, although its exit was not recorded before db.service stopped',
  )
  t.equal(
    runCountOf(cluster, 'prepare.service'),
    1,
    'prepare.service ran once, although the container that requires it was stopped',
  )
})

t.test('a oneshot unit that a host unit requires runs only once', async (t) => {
  const cluster = await startWithHostUnits()
  await startUnit(
    cluster,
    'app.service',
    daemon('MachineOf=migrate.service', 'Requires=migrate.service'),
  )
  await startUnit(cluster, 'migrate.service', oneshotFile)
  await waitForActiveMachine(cluster, 'app.service')
  await cluster.runFor(longMs)
  t.equal(runCountOf(cluster, 'migrate.service'), 1)
})

t.test(
  'a sidekick with RemainAfterExit= runs again when its main unit restarts, even if the agent misses the restart',
  async (t) => {
    const cluster = await startWithHostUnits()
    await startUnit(cluster, 'web.service', daemon())
    const sidekick = `[Unit]\nBindsTo=web.service\n${oneshotFile}RemainAfterExit=yes\n[X-Fleet]\nMachineOf=web.service\n`
    await startUnit(cluster, 'announce.service', sidekick)
    const { systemd } = await waitForActiveMachine(cluster, 'announce.service')
    systemd.stop('web.service')
    systemd.start('web.service')
    await cluster.runFor(longMs)
    t.equal(await stateOf(cluster, 'announce.service'), 'active/exited')
    t.equal(runCountOf(cluster, 'announce.service'), 2)
  },
)

t.test('a sidekick stays stopped after its service has ended permanently', async (t) => {
  const cluster = await startWithHostUnits()
  await startUnit(cluster, 'web.service', '[Service]\nExecStart=/bin/true\n')
  // Wait until the service has ended. If the sidekick started just as the service ends, systemd itself would start the
  // service again.
  await cluster.runUntil(() => runCountOf(cluster, 'web.service') === 1, timeoutMs)
  await cluster.runFor(100)
  await startUnit(
    cluster,
    'announce.service',
    daemon('MachineOf=web.service', 'BindsTo=web.service'),
  )
  await cluster.runFor(longMs)
  t.equal(await stateOf(cluster, 'announce.service'), 'activating/waiting waits for web.service')
  t.equal(runCountOf(cluster, 'web.service'), 1)
})

t.test(
  'scripts can find a container by name only if its unit was submitted with the host-units permission',
  async (t) => {
    const cluster = await startCluster(3, 3)
    const labelOf = async (unit: string): Promise<string | undefined> => {
      await startUnit(cluster, unit, unitFile('', { flags: '--name data' }))
      await until(cluster, `${unit} runs`, () => machinesRunning(cluster, unit).length === 1)
      const containers = cluster.machines.flatMap(({ engine }) => engine.running)
      return containers.find(({ labels }) => labels['jangada.unit'] === unit)?.labels[
        'jangada.name'
      ]
    }
    t.equal(await labelOf('early.service'), '')
    await setHostUnits(cluster, 'on')
    t.equal(await labelOf('trusted.service'), 'data')
  },
)

const serviceWithoutRestart = (program: string, rules: string): string =>
  `[Unit]\nRequires=cache.service\n[Service]\nExecStart=${program}\n[X-Fleet]\n${rules}\n`

t.test('a stop that the previous agent has begun does not count as an exit', async (t) => {
  const cluster = await startWithHostUnits()
  const machine = cluster.machines.find((each) => each !== cluster.leader?.machine)!
  const here = `MachineID=${machine.id}`
  await startUnit(cluster, 'cache.service', kinds.container(here))
  await startUnit(cluster, 'app.service', serviceWithoutRestart('/opt/bin/app', here))
  await waitForActiveMachine(cluster, 'app.service')
  await cluster.runFor(2000)
  await setDesiredState(cluster, 'cache.service', 'loaded')
  await until(cluster, 'it has stopped', () => !machine.systemd.isActive('app.service'))
  machine.crash()
  await setDesiredState(cluster, 'cache.service', 'launched')
  await cluster.runFor(200)
  machine.start()
  await cluster.runFor(longMs)
  t.ok(machine.systemd.isActive('app.service'))
})

for (const [kind, file] of Object.entries(kinds)) {
  t.test(
    `a service that has exited does not run again with the ${kind} that it requires`,
    async (t) => {
      const cluster = await startWithHostUnits()
      const here = `MachineID=${cluster.machines[0]!.id}`
      await startUnit(cluster, 'cache.service', file(here))
      await cluster.runFor(2000)
      await startUnit(cluster, 'app.service', serviceWithoutRestart('/bin/true', here))
      await cluster.runFor(1000)
      for (const desired of ['loaded', 'launched'] as const) {
        await setDesiredState(cluster, 'cache.service', desired)
        await cluster.runFor(longMs)
      }
      t.equal(runCountOf(cluster, 'app.service'), 1)
})

t.test(`a service that exits while its node is down does not run again with its ${kind}`, async (t) => {
  const cluster = await startWithHostUnits()
  const machine = cluster.machines.find((each) => each !== cluster.leader?.machine)!
  const here = `MachineID=${machine.id}`
  await startUnit(cluster, 'cache.service', file(here))
  await startUnit(cluster, 'app.service', serviceWithoutRestart('/opt/bin/app', here))
  await waitForActiveMachine(cluster, 'app.service')
  await cluster.runFor(2000)
  machine.crash()
  machine.systemd.exit('app.service', 0)
  await setDesiredState(cluster, 'cache.service', 'loaded')
  await cluster.runFor(1000)
  machine.start()
  await cluster.runFor(longMs)
  await setDesiredState(cluster, 'cache.service', 'launched')
  await cluster.runFor(longMs)
  t.equal(runCountOf(cluster, 'app.service'), 1)
})
}
