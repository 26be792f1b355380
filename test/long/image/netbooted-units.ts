/**
 * Tests units on a virtual machine that has booted the system image. The hosts of other test clusters share this
 * computer's kernel, so only this test is sure to run units with Debian's kernel, cgroup v2, and Docker's systemd
 * cgroup driver.
 *
 *     npm run test:long -- netbooted-units      (as root)
 */
import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { importImage, serveRegistry } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { runOrThrow } from '../../../rack/processes/processes.ts'
import { until } from '../../../rack/until.ts'
import { newerSystemdKeys } from '../../../src/core/units/sections/systemd-keys.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(2_400_000)
const wait = { timeoutMs: 300_000, pollMs: 2000 }
const host = 'n1'

await runScript('build-image.mjs')
const cluster = { bootLink: 'eth0', admission: 'sticky', kernelArguments } as const
// `slowdown` below makes the clocks run slower. Without it, an emulated machine misses heartbeats, and its fencer stops
// units.
const blanks = [{ memoryMb: 2048, cpus: 1, diskBytes: 16 * 2 ** 30 }]
const rack = await startRack(t, { hosts: 1, blanks, cluster, slowdown: 3 })
await importImage(rack, host)
await rack.powerOnBlank('b1')
const image = await serveRegistry(rack, host)
await jangada(rack, host, 'cluster', 'set', 'host-units=on')
const key = path.join(rack.spec.stateDir, 'ssh-key')
await runOrThrow(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', key])
const machineId = rack.spec.blanks[0]?.uuid.replaceAll('-', '') ?? ''
await waitForOutput(['jangada', 'machines', '--pending', '--json'], new RegExp(machineId))
await jangada(rack, host, 'machine', 'admit', machineId, '--disk')
const machine = await until(rack.clock, { what: 'the machine is ready', ...wait }, async () => {
  const { machines } = await statusOf(rack, host)
  return machines.find(({ name, status }) => status === 'ready' && name !== host)
})

async function start(name: string, command: string, rules: string): Promise<void> {
  const file = path.join(rack.spec.stateDir, `${name}.service`)
  await writeFile(file, `[Service]\nExecStart=${command}\n[X-Fleet]\n${rules}\n`)
  await jangada(rack, host, 'start', '--no-block', '--replace', file)
}

const startOnMachine = (name: string, command: string, rules = ''): Promise<void> =>
  start(name, command, `MachineID=${machine.id}\n${rules}`)

const onMachine = (command: string): string[] =>
  [
    'ssh',
    '-q',
    ['-i', key],
    ['-o', 'StrictHostKeyChecking=no'],
    ['-o', 'BatchMode=yes'],
    ['-o', 'UserKnownHostsFile=/dev/null'],
    [machine.address, command],
  ].flat()

function waitForOutput(argv: readonly string[], expected: RegExp): Promise<string> {
  let output = ''
  const what = `"${argv.join(' ')}" prints ${expected.source}`
  const errorDetails = async (): Promise<string> => output
  return until(rack.clock, { what, errorDetails, ...wait }, async () => {
    const { stdout, stderr } = await rack.exec(host, argv)
    output = stdout + stderr
    return expected.test(output) ? output : undefined
  })
}

await t.test(
  'a host unit runs a program of the machine, and the cluster shows its output',
  async (t) => {
    const publicKey = (await readFile(`${key}.pub`, 'utf8')).trim()
    const script = [
      'mkdir -p /run/sshd /root/.ssh',
      `echo ${publicKey} > /root/.ssh/authorized_keys`,
      "ssh-keygen -q -t ed25519 -N '' -f /run/host-key",
      'exec /usr/sbin/sshd -D -e -h /run/host-key',
    ]
    await startOnMachine('login', `/bin/sh -c "${script.join('; ')}"`)
    await waitForOutput(['jangada', 'logs', 'login'], /Server listening/)
    const info = "docker info --format '{{.CgroupVersion}} {{.CgroupDriver}}'"
    t.equal((await rack.sh(host, onMachine(info))).trim(), '2 systemd')
  },
)

await t.test("the image's systemd knows the keys that Jangada takes for its own", async (t) => {
  const dump = await rack.sh(host, onMachine('/usr/lib/systemd/systemd --dump-configuration-items'))
  const keys = Object.values(newerSystemdKeys).flat()
  t.same(
    keys.filter((each) => !dump.includes(`\n${each}=`)),
    [],
  )
  const failed = await rack.sh(host, onMachine('systemctl --failed --no-legend'), wait)
  t.equal(failed, '', 'no unit of the image has failed')
})

await t.test("Docker's data stays on the disk", async (t) => {
  const fileSystemAfter = async (command: string): Promise<string> => {
    const argv = onMachine(`${command} && df --output=source /var/lib/docker | tail -n 1`)
    return (await rack.sh(host, argv, wait)).trim()
  }
  await rack.sh(host, onMachine('systemctl stop docker.socket docker'), wait)
  // The kernel sends these events when it rereads the partition table. If udev is busy, it delivers them only after the
  // partition has been mounted.
  const events = ['remove', 'add'].map(
    (action) => `udevadm trigger -w -c ${action} /sys/block/vda/vda3`,
  )
  const settle = 'while systemctl list-jobs | grep -q mount; do :; done'
  t.equal(
    await fileSystemAfter([...events, settle].join(' && ')),
    '/dev/vda3',
    'the data is still on the disk after late udev events',
  )
  const restart = 'umount /var/lib/docker; systemctl start docker'
  t.equal(
    await fileSystemAfter(restart),
    '/dev/vda3',
    'the data is on the disk again after a manual unmount',
  )
})

await t.test('a volume with copies is on its own partition, and reaches its standby', async (t) => {
  const script = 'echo written >/data/file; exec sleep 300000'
  const command = `/usr/bin/docker run --init -v copied:/data ${image} sh -c "${script}"`
  await startOnMachine('copied', command, 'VolumeCopies=2')
  const device = onMachine('df --output=source,fstype /var/lib/docker/volumes/copied/_data')
  t.match(await waitForOutput(device, /btrfs/), /vda4/)
  // A standby must be a machine on which the unit may run.
  await start('copied', command, 'VolumeCopies=2')
  const copy = '/var/lib/docker/jangada/pool/snapshots/*/*/copied/file'
  await waitForOutput(['sh', '-c', `cat ${copy}`], /^written$/m)
  t.match(await rack.sh(host, onMachine('restic version && command -v ssh'), wait), /bin\/ssh/)
})

await t.test(
  'the metrics show the memory, processor time and traffic of a container',
  async (t) => {
    const script = 'dd if=/dev/zero of=/dev/shm/data bs=1M count=30; exec sleep 100000'
    await startOnMachine('measured', `/usr/bin/docker run --init -m 64m ${image} sh -c "${script}"`)
    const url = `http://localhost/v1/machines/${machine.id}/metrics`
    const scrape = ['curl', '-s', '--unix-socket', '/run/jangada/jangada.sock', url]
    const series = (name: string, value: string): RegExp =>
      new RegExp(`^jangada_container_${name}\\{.*measured.*\\} ${value}$`, 'm')
    const metrics = await waitForOutput(scrape, series('memory_working_set_bytes', '3\\d{7}'))
    t.match(metrics, series('memory_limit_bytes', String(64 * 2 ** 20)))
    t.match(metrics, series('cpu_usage_seconds_total', '.*[1-9].*'))
    t.match(metrics, series('network_transmit_bytes_total', '\\d+'))
    t.match(metrics, series('disk_read_bytes_total', '\\d+'))
  },
)

await t.test('the status shows that a container was killed at its memory limit', async (t) => {
  const command = 'dd if=/dev/zero of=/dev/null bs=100M count=1'
  await startOnMachine('greedy', `/usr/bin/docker run -m 32m ${image} ${command}`)
  const status = await waitForOutput(['jangada', 'status', 'greedy'], /failed/)
  t.match(status, 'killed at its memory limit of 32 MiB')
})

await t.test('a privileged hook has all capabilities, and its container has not', async (t) => {
  const report = 'grep CapEff /proc/self/status'
  const lines = [
    `/usr/bin/docker run --init --name hooked ${image} sleep 400000`,
    `ExecStartPost=/usr/bin/docker exec --privileged hooked sh -c "${report} >/hook"`,
  ]
  await startOnMachine('hooked', lines.join('\n'))
  await waitForOutput(['jangada', 'status', 'hooked'], /active \(running\)/)
  const script = `cat /hook; ${report}; ulimit -Hn`
  const command = onMachine(`docker exec $(docker ps -qf name=hooked) sh -c '${script}'`)
  t.match((await rack.sh(host, command, wait)).split('\n'), [/f{10}$/, /0a80425fb$/, '524288'])
})

await t.test('the fencer kills fenced units while the node and the engine hang', async (t) => {
  // All three `sleep` processes ignore SIGTERM, so the fencer has to use `cgroup.kill`.
  const script = `docker run -d ${image} sleep 200002; trap '' TERM; exec sleep 200003`
  await startOnMachine(
    'only-container',
    `/usr/bin/docker run ${image} sleep 200001`,
    'Fencing=stop\nFencingTimeout=2s',
  )
  await startOnMachine('only-script', `/bin/sh -c "${script}"`, 'Fencing=stop\nFencingTimeout=2s')
  const countFenced = onMachine("pgrep --count --full '^sleep 20000[123]$'")
  const findUnfenced = onMachine("pgrep --full '^sleep 100000$'")
  const signal = (name: string): Promise<string> =>
    rack.sh(host, onMachine(`systemctl kill --kill-whom=main -s ${name} docker jangada`))
  await waitForOutput(countFenced, /^3$/m)
  const unfenced = await rack.sh(host, findUnfenced)

  await signal('STOP')
  await waitForOutput(countFenced, /^0$/m)
  await signal('CONT')
  await waitForOutput(countFenced, /^3$/m)
  t.equal(await rack.sh(host, findUnfenced), unfenced, 'the unit without fencing was not touched')
})
