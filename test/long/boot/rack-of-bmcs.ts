/**
 * Three blank machines are switched off, and each has a BMC, which is `ipmi_sim`. One command makes them a cluster. Then one
 * freezes, and the cluster power-cycles it.
 *
 *     npm run test:long -- rack-of-bmcs [SLOWDOWN]      (as root)
 *
 * The clocks run SLOWDOWN times slower than real time (default: 5): see `rack/slow-clock.ts`.
 */
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import type { MachinesResponse } from '../../../src/node/api/response-schemas.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { importImage } from '../../../rack/demo/blank-steps.ts'
import { kernelArguments } from '../../../rack/demo/cluster-steps.ts'
import { retryJangada } from '../../../rack/demo/expected-state.ts'
import { runScript } from '../../../rack/demo/scripts.ts'
import { until } from '../../../rack/until.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { account } from '../../support/bmc/machine.ts'
import { startRackBmcs } from '../../support/bmc/rack-bmcs.ts'

t.setTimeout(3_600_000)
const wait = { timeoutMs: 1_500_000, pollMs: 2000 }

await runScript('build-image.mjs')
const hardware = { diskBytes: 8 * 2 ** 30, memoryMb: 2048, cpus: 1 }
const rack = await startRack(t, {
  hosts: 1,
  slowdown: Number(process.argv[2] ?? 5),
  blanks: [hardware, hardware, hardware],
})
const { blanks } = rack.spec
await bringUpCluster(rack, { bootLink: 'eth0', admission: 'sticky', kernelArguments })
await importImage(rack, 'n1')

const jangada = (...words: string[]): Promise<string> => retryJangada(rack, 'n1', ...words)
const readMachines = async () =>
  (JSON.parse(await jangada('machines', '--json')) as MachinesResponse).machines

await t.test('three machines behind BMCs', async (t) => {
  t.setTimeout(3_600_000)
  const names = blanks.map(({ name }) => name)
  const urls = await startRackBmcs(t, rack, names)
  const list = path.join(rack.spec.stateDir, 'rack.txt')
  await writeFile(list, urls.map((url) => `${url}?boot=bios ${account.password}\n`).join(''))
  for (const name of names) t.notOk(await rack.isOn(name), `${name} is off`)

  const add = ['machine', 'power', 'bmc', 'add', '--file', list, '--join', '--disk']
  t.comment(await rack.sh('n1', ['jangada', ...add], { timeoutMs: wait.timeoutMs }))
  const joined = await readMachines()
  t.equal(joined.filter(({ status, durable }) => status === 'ready' && durable).length, 4)
  t.equal((await jangada('machine', 'power', 'status')).match(/ready +on +yes/g)?.length, 3)

  await until(rack.clock, { what: 'three machines vote', ...wait }, async () =>
    (await readMachines()).filter(({ role }) => role === 'voter').length === 3 ? true : undefined,
  )
  const frozen = blanks[2]!
  const id = frozen.uuid.replaceAll('-', '')
  await jangada('cluster', 'set', 'power-cycle-lost-seconds=20')
  await rack.freeze(frozen.name)
  for (const status of ['lost', 'off', 'ready']) {
    await until(rack.clock, { what: `${frozen.name} is ${status}`, ...wait }, async () =>
      (await readMachines()).find((each) => each.id === id && each.status === status),
    )
  }
  t.match(await jangada('events', '--machine', id), /is being power-cycled/)
})
