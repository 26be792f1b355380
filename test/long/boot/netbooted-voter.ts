/**
 * A machine with an empty disk and no operating system boots over the network and becomes a voter. After a power cut it
 * boots over the network again, as the same member and with its container data intact.
 *
 *     npm run test:long -- netbooted-voter      (as root)
 */
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import type { MachinesResponse, PendingMachine } from '../../../src/node/api/response-schemas.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { importImage, serveRegistry } from '../../../rack/demo/blank-steps.ts'
import { jangada, retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_800_000)
const wait = { timeoutMs: 600_000, pollMs: 500 }

await runScript('build-image.mjs')

const rack = await startRack(t, { hosts: 2, blanks: [{ diskBytes: 8 * 2 ** 30, memoryMb: 1536 }] })
const [blank] = rack.spec.blanks
if (blank === undefined) throw new Error('the rack has no blank machine')
const id = blank.uuid.replaceAll('-', '')
const boot = { bootLink: 'eth0', bootHosts: ['n1'], kernelArguments }
await bringUpCluster(rack, { ...boot, admission: 'sticky' })
await importImage(rack, 'n1')

const startedMs = rack.clock.monotonicMs()
const say = (what: string): void =>
  t.comment(`${((rack.clock.monotonicMs() - startedMs) / 1000).toFixed(0)} s: ${what}`)

const readMember = async () =>
  (await statusOf(rack, 'n1')).members.find(({ machineId }) => machineId === id)
const readMachine = async () => {
  const { machines } = JSON.parse(
    await jangada(rack, 'n1', 'machines', '--json'),
  ) as MachinesResponse
  return machines.find((machine) => machine.id === id)
}

await t.test('an operator sees the disk, and admits the machine with it', async (t) => {
  await rack.powerOnBlank(blank.name)
  const pending = await until(
    rack.clock,
    { what: 'the machine asks for admission', ...wait },
    async () => {
      const response = await jangada(rack, 'n1', 'machines', '--pending', '--json')
      return (JSON.parse(response) as { machines: readonly PendingMachine[] }).machines[0]
    },
  )
  say('the machine asks for admission')
  t.match(pending, { id, disks: [{ name: 'vda', bytes: 8 * 2 ** 30, status: 'empty' }] })
  await jangada(rack, 'n1', 'machine', 'admit', id, '--disk')
})

let memberId = 0
await t.test('the machine keeps its state on the disk, and becomes a voter', async (t) => {
  const voter = await until(rack.clock, { what: 'the machine votes', ...wait }, async () => {
    const member = await readMember()
    return member?.role === 'voter' ? member : undefined
  })
  say('the machine votes')
  memberId = voter.id
  t.match(await readMachine(), { durable: true, disks: [{ status: 'used' }] })
})

/** The container's start count, which it keeps in a volume. NaN while there is no output. */
const readStartCount = async (): Promise<number> => {
  const output = await jangada(rack, 'n1', 'logs', 'counter.service').catch(() => '')
  const lines = output.split('\n')
  return Number(/start (\d+)/.exec(lines.findLast((line) => line.includes('start ')) ?? '')?.[1])
}

await t.test('a container writes to a volume', async (t) => {
  const registryImage = await serveRegistry(rack, 'n1')
  const file = path.join(rack.spec.stateDir, 'counter.service')
  // Without `sync`, the power cut could lose the line.
  const script =
    'echo x >> /data/starts; sync; echo start $(wc -l < /data/starts); exec sleep 1000000'
  const run = `/usr/bin/docker run --init -v counter:/data ${registryImage} sh -c '${script}'`
  await writeFile(
    file,
    `[Service]\nExecStart=${run.replaceAll('$', '$$$$')}\n[X-Fleet]\nMachineID=${id}\n`,
  )
  await retryJangada(rack, 'n1', 'start', '--no-block', file)
  const what = 'the container has started once'
  await until(
    rack.clock,
    { what, ...wait },
    async () => (await readStartCount()) === 1 || undefined,
  )
  say(what)
  t.pass(what)
})

await t.test('after a power cut, the machine is the same member with the same data', async (t) => {
  await rack.powerOff(blank.name)
  await until(rack.clock, { what: 'the machine is lost', ...wait }, async () =>
    (await readMachine())?.status === 'lost' ? true : undefined,
  )
  await rack.powerOnBlank(blank.name)
  const what = 'the container has started twice'
  await until(
    rack.clock,
    { what, ...wait },
    async () => (await readStartCount()) === 2 || undefined,
  )
  say(what)
  t.match(await readMachine(), { status: 'ready', durable: true, disks: [{ status: 'used' }] })
  t.match(await readMember(), { id: memberId, role: 'voter' })
  const pending = await jangada(rack, 'n1', 'machines', '--pending', '--json')
  t.same((JSON.parse(pending) as { machines: readonly PendingMachine[] }).machines, [])
})
