/**
 * The machine's systemd runs a host unit directly, without a container. These tests use three hosts with real
 * systemd, real engines, a real fencer, and etcd's own client.
 */
import t from 'tap'
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import type { UnitRow } from '../../../src/node/api/response-schemas.ts'
import {
  jangada,
  retryJangada,
  votersOf,
  waitForStatus,
} from '../../../rack/demo/expected-state.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { etcdPrograms } from '../../bench/debian-programs.ts'
import {
  pauseService,
  readHostFile,
  restartNode,
  startRack,
  waitFor,
} from '../../scenarios/rack-fixture.ts'

t.setTimeout(300_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 3, cluster: {} })
await waitForStatus(rack, 'n1', 'three voters', (status) => votersOf(status).length === 3)
await jangada(rack, 'n1', 'cluster', 'set', 'host-units=on', 'etcd=local')
const directory = t.testdir()
const etcdctl = path.join(await etcdPrograms(), 'etcdctl')
for (const host of hosts) await rack.sh(host, ['cp', etcdctl, '/usr/local/bin'])

/** Writes unit files, and returns their paths. */
const write = (files: Readonly<Record<string, string>>): Promise<string[]> =>
  Promise.all(
    Object.entries(files).map(async ([name, text]) => {
      await writeFile(path.join(directory, name), text)
      return path.join(directory, name)
    }),
  )

const start = async (files: Readonly<Record<string, string>>): Promise<string> =>
  jangada(rack, 'n1', 'start', '--no-block', ...(await write(files)))

const waitForUnitState = (
  unit: string,
  state: RegExp,
  through = 'n1',
): Promise<UnitRow & { host: string }> =>
  waitFor(rack, `${unit} is ${state.source}`, async () => {
    const { units } = await statusOf(rack, through)
    const row = units.find(
      ({ name, active, sub, message }) =>
        name === unit && state.test(`${active}/${sub} ${message}`),
    )
    return row && { ...row, host: row.machineName ?? '' }
  })

const waitForOutput = (host: string, argv: readonly string[], expected: RegExp): Promise<string> =>
  waitFor(rack, `"${argv.join(' ')}" prints ${expected.source} on ${host}`, async () => {
    const { stdout, stderr } = await rack.exec(host, argv)
    // If the wait times out, its message includes this error.
    if (!expected.test(stdout + stderr)) throw new Error(`it prints: ${stdout}${stderr}`)
    return stdout
  })

const runningNames = ['docker', 'ps', '--format', '{{.Names}}']

/**
 * Docker lists a dead container until its network is removed (findings/docker-lists-a-dead-container-as-running.sh).
 * So run `docker inspect` first: it blocks until that removal is done, and returns at once for a running container.
 */
async function readRunningNames(host: string): Promise<string> {
  await rack.exec(host, ['sh', '-c', 'docker ps --quiet | xargs -r docker inspect'])
  return rack.sh(host, runningNames)
}

await t.test("fleet's sidekick announces its container in etcd, and stops with it", async (t) => {
  await start({
    'web@1.service': `[Service]
ExecStart=/usr/bin/docker run --init --name web-%i -p 80 busybox:jangada sleep 1000
`,
    'announce@1.service': `[Unit]
Requires=etcd2.service
BindsTo=web@%i.service
After=web@%i.service
[Service]
EnvironmentFile=/etc/environment
Environment=ETCDCTL_API=2
ExecStart=/bin/sh -c "while true; do etcdctl set /services/web/%i \${COREOS_PRIVATE_IPV4}:80 --ttl 60; sleep 45; done"
ExecStartPre=/usr/bin/docker port web-%i 80
ExecStop=etcdctl rm /services/web/%i
[X-Fleet]
MachineOf=web@%i.service
`,
  })
  const { machineAddress } = await waitForUnitState('announce@1.service', /^active\/running/)
  const get = ['env', 'ETCDCTL_API=2', 'etcdctl', 'get', '/services/web/1']
  t.equal(await waitForOutput('n2', get, /:80/), `${machineAddress}:80\n`)
  await waitForOutput('n3', ['jangada', 'logs', 'announce@1'], /^[\d.]+:80$/m)
  t.match(await jangada(rack, 'n2', 'status', 'announce@1'), /Runs as: host unit/)
  await jangada(rack, 'n1', 'destroy', 'web@1')
  await waitForOutput('n2', get, /Key not found/)
  await waitForUnitState('announce@1.service', /waiting|unplaced/)
})

await t.test("--env-file=/etc/environment gives a container the machine's address", async (t) => {
  await start({
    'addresses.service': `[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c "echo COREOS_PUBLIC_IPV4=192.0.2.1 >/etc/environment"
ExecStart=docker run --rm --env-file=/etc/environment busybox:jangada sh -c "echo $$COREOS_PRIVATE_IPV4 $$COREOS_PUBLIC_IPV4."
ExecStart=/bin/sh -c ": >/etc/environment"
`,
  })
  const { machineAddress } = await waitForUnitState('addresses.service', /^active\/exited/)
  const output = await waitForOutput('n1', ['jangada', 'logs', 'addresses'], /^[\d. ]+$/m)
  t.match(output, `${machineAddress} 192.0.2.1.`, 'a value in the file takes precedence')
  await jangada(rack, 'n1', 'destroy', 'addresses')
})

await t.test(
  'a timer, a path and a socket activate their services, and a mount is mounted',
  async (t) => {
    const activated = (name: string, type: string, command: string): Record<string, string> => ({
      [`${name}.service`]: `[Service]\nType=oneshot\nExecStart=${command}\n[X-Fleet]\nMachineOf=${name}.${type}\n`,
    })
    const services = await write({
      ...activated(
        'tick',
        'timer',
        '/usr/bin/docker run --rm busybox:jangada echo from a container',
      ),
      ...activated('seen', 'path', '/bin/mv /run/flag /run/flag-seen'),
      ...activated('knock', 'socket', '/bin/sh -c "echo knocked; exec sleep 1000"'),
    })
    await jangada(rack, 'n1', 'load', '--no-block', ...services)
    await start({
      'tick.timer': '[Timer]\nOnActiveSec=1\nAccuracySec=1ms\n',
      'seen.path': '[Path]\nPathExists=/run/flag\n',
      'knock.socket': '[Socket]\nListenStream=127.0.0.1:9009\n',
      'run-scratch.mount': '[Mount]\nWhat=tmpfs\nWhere=/run/scratch\nType=tmpfs\n',
    })
    await waitForOutput('n1', ['jangada', 'logs', 'tick'], /^from a container$/m)
    const watcher = await waitForUnitState('seen.path', /^active\/waiting/)
    await rack.sh(watcher.host, ['touch', '/run/flag'])
    await waitForOutput(watcher.host, ['ls', '/run'], /flag-seen/)
    const listener = await waitForUnitState('knock.socket', /^active\/listening/)
    await rack.sh(listener.host, ['bash', '-c', ': >/dev/tcp/127.0.0.1/9009'])
    await waitForOutput('n1', ['jangada', 'logs', 'knock'], /knocked/)
    const { host } = await waitForUnitState('run-scratch.mount', /^active\/mounted/)
    await jangada(rack, 'n1', 'destroy', 'run-scratch.mount', 'tick*', 'seen*', 'knock*')
    t.notMatch(await rack.sh(host, ['findmnt', '--list']), '/run/scratch')
    await waitFor(rack, 'no host has a file of these units', async () => {
      const files = await Promise.all(
        hosts.map((each) => rack.sh(each, ['ls', '/run/systemd/system'])),
      )
      return !/tick|seen|knock|scratch/.test(files.join()) || undefined
    })
  },
)

await t.test(
  'failed units show the cause that systemd reports, and a finished job stays finished',
  async (t) => {
    await start({
      'missing.service': '[Service]\nExecStart=/opt/bin/missing\n',
      'dbus.service': '[Service]\nExecStart=/bin/sleep 1000\n',
      'loop.service': '[Service]\nRestart=always\nExecStart=/bin/false\n',
      'once.service': '[Service]\nType=oneshot\nExecStart=/bin/sh -c "echo ran >>/run/once"\n',
    })
    await waitForUnitState('missing.service', /^failed.*its program does not exist/)
    await waitForUnitState(
      'dbus.service',
      /^failed.*the machine has a unit dbus.service of its own/,
    )
    await waitForOutput('n1', ['jangada', 'events'], /loop.service fails repeatedly/)
    const { host } = await waitForUnitState('once.service', /^inactive\/dead/)
    await waitForOutput(host, ['ls', '/run'], /^once$/m)
    await restartNode(rack, host, 'KILL')
    await retryJangada(rack, 'n1', 'destroy', 'missing', 'dbus', 'loop')
    t.equal(await readHostFile(rack, host, '/run/once'), 'ran\n')
    t.equal(await rack.sh(host, ['systemctl', 'is-active', 'dbus']), 'active\n')
  },
)

await t.test(
  "a script's containers outlast the node's restart, and stop with the unit",
  async (t) => {
    const script = [
      '/usr/bin/docker run --init --detach --name detached busybox:jangada sleep 1000',
      'echo in | docker exec -i detached sed s/in/out/',
      'exec docker run --init --name attached busybox:jangada sleep 1000',
    ]
    await start({ 'script.service': `[Service]\nExecStart=/bin/sh -c "${script.join('; ')}"\n` })
    const { host, containerId } = await waitForUnitState('script.service', /^active/)
    await waitForOutput(host, runningNames, /attached/)
    await waitForOutput(host, ['jangada', 'logs', 'script'], /^out$/m)
    await start({
      'linked.service':
        '[Service]\nExecStart=/usr/bin/docker run --link attached busybox:jangada cat /etc/hosts\n[X-Fleet]\nMachineOf=script.service\n',
    })
    await waitForOutput(host, ['jangada', 'logs', 'linked'], /\sattached/)
    await jangada(rack, 'n1', 'destroy', 'linked')
    await restartNode(rack, host, 'TERM')
    t.match(
      await waitForUnitState('script.service', /^active/),
      { containerId },
      'the script was not restarted',
    )
    t.equal(await readRunningNames(host), 'attached\ndetached\n')
    await retryJangada(rack, 'n1', 'destroy', 'script')
    t.equal(await readRunningNames(host), '')
    t.match(await rack.sh(host, [...runningNames, '--all']), 'detached', 'the container is kept')
  },
)

await t.test(
  'the fencer stops a script and its container while agent and engine hang',
  async (t) => {
    const trace = (name: string): string =>
      `while sleep 0.03; do read now _ </proc/uptime; echo $now >>/run/trace/${name}; done`
    // The script is a file on the machine, so the unit file does not show that it calls docker.
    const script = `/usr/bin/docker run -d --restart=always -v /run/trace:/run/trace busybox:jangada sh -c '${trace('container')}'\n${trace('script')}\n`
    for (const host of hosts)
      await rack.sh(host, ['sh', '-c', 'mkdir /run/trace; echo "$0" >/run/only.sh', script])
    await start({
      'only.service':
        '[Unit]\nStartLimitIntervalSec=0\n[Service]\nRestart=always\nExecStart=/bin/sh /run/only.sh\n[X-Fleet]\nFencing=stop\nFencingTimeout=2s\n',
    })
    const timesOn = async (host: string): Promise<number[]> => {
      const files = ['script', 'container'].map((name) =>
        readHostFile(rack, host, `/run/trace/${name}`).catch(() => ''),
      )
      return (await Promise.all(files)).join('').split('\n').filter(Boolean).map(Number)
    }
    const { host: old } = await waitForUnitState('only.service', /^active/)
    await waitForOutput(old, ['ls', '/run/trace'], /container\nscript/)
    await pauseService(rack, old, 'docker')
    await pauseService(rack, old, 'jangada')
    const others = hosts.filter((host) => host !== old)
    const next = await waitFor(rack, 'the unit runs elsewhere', async () => {
      for (const host of others) if ((await timesOn(host)).length > 0) return host
      return undefined
    })
    await rack.signalService(old, 'docker', 'CONT')
    await rack.signalService(old, 'jangada', 'CONT')
    await waitForOutput(old, ['systemctl', 'show', '--property=LoadState', 'only'], /not-found/)
    t.ok(
      Math.max(...(await timesOn(old))) < Math.min(...(await timesOn(next))),
      'the two copies never ran at the same time',
    )
    t.equal(await readRunningNames(old), '')

    await rack.powerOff(next)
    const [survivor = ''] = others.filter((host) => host !== next)
    const cutAt = Number.parseFloat(await readFile('/proc/uptime', 'utf8'))
    await waitFor(rack, 'the unit runs again after a power cut', async () => {
      const times = [...(await timesOn(old)), ...(await timesOn(survivor))]
      return times.some((at) => at > cutAt) || undefined
    })
  },
)
