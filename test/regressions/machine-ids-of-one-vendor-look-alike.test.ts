/**
 * The ids of one vendor's machines begin with the same 8 digits. Tables and suggested commands had only these digits.
 * So all machines looked alike, and a suggested command failed or acted on another machine.
 */
import t, { type Test } from 'tap'
import { shellSafeMachineName } from '../../src/base/machines/argument.ts'
import { machineId, type MachineId } from '../../src/base/ids.ts'
import { admissions, volumes } from '../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../src/core/records/schemas/trust.ts'
import { approve, pendingRecord } from '../../src/core/trust/admission.ts'
import { ids, machine, placement, unitFile } from '../node/api/fixture.ts'
import { makeTestCluster } from '../tools/cli/fixture.ts'

/** The service tags 1B5QM72, 2B5QM72 and so on differ only in the middle of the UUID. */
const dell = (n: number): MachineId => machineId(`4c4c4544004235108051b${n}c04f4d3732`)
/** Some vendors begin the UUID with the product number. */
const sameModel = (n: number): MachineId => machineId(`3738363830315a43333${n}343530414243`)

const disk = { name: 'sda', bytes: 1, status: 'labelled', diskId: '7750fc98'.repeat(4) } as const

const pending = (id: MachineId, name: string): AdmissionRecord => {
  const macs = [`52:54:00:00:00:${id.slice(20, 22)}`]
  const key = { keyHash: 'a'.repeat(64), publicKey: '' }
  const applicant = { machineId: id, name, macs, uuid: '', address: '', ...key }
  return { ...pendingRecord(undefined, applicant, 1), disks: [{ ...disk, reason: 'has data' }] }
}

async function clusterWith(t: Test, ...records: readonly AdmissionRecord[]) {
  const cluster = await makeTestCluster(t)
  cluster.node.store.put(...records.map((each) => admissions.put(each, each.machineId)))
  const column = async (command: string, field = 'machine'): Promise<string[]> =>
    (await cluster.jangada(`${command} --no-legend --fields ${field}`)).out.trimEnd().split('\n')
  return { ...cluster, column }
}

t.test('tables tell the machines of one vendor apart', async (t) => {
  const similar = [sameModel(1), sameModel(2)]
  const { node, files, jangada, column } = await clusterWith(
    t,
    ...similar.map((id) => pending(id, 'new')),
  )
  t.same(await column('machines --pending'), similar)
  t.same(await column('machines'), ['11111111...', '22222222...'], 'distinct ids stay short')
  for (const [at, id] of similar.entries()) {
    const unit = `web${at}.service`
    files.set(unit, unitFile())
    await jangada(`submit ${unit}`)
    node.store.put(machine(id, `m${at}`), placement(unit, id))
  }
  for (const [command, field] of [['machines'], ['units'], ['unit files', 'target']] as const) {
    const shown = (await column(command, field)).map((cell) => cell.split('/')[0])
    t.same(
      shown.filter((id) => id?.startsWith('3738')),
      similar,
      command,
    )
  }
})

t.test('the first Dell has its full id in tables, because others will follow', async (t) => {
  const { node, column } = await clusterWith(t)
  node.store.put(machine(dell(1), 'd1'))
  t.ok((await column('machines')).includes(dell(1)))
})

t.test('suggested commands work while a similar machine waits too', async (t) => {
  const { node, jangada } = await clusterWith(t, pending(dell(1), 'd1'), pending(dell(2), 'd2'))
  node.store.put(machine(ids.n1, 'n1', { bootAddresses: ['10.77.0.1'] }))
  const followAdvice = async (command: string) => {
    const { out, err } = await jangada(command)
    return jangada(/jangada (machine admit [^"\n]*)/.exec(out + err)?.[1] ?? 'no advice')
  }
  t.match((await jangada('boots')).out, /d1, d2\n.*\n.*"jangada machine admit MACHINE"/)
  const erased = await followAdvice(`machine admit ${dell(1)} --erase-disk 7750fc98`)
  t.match(erased, { code: 0, out: /Machine d1 / })
  t.match(await followAdvice('boots d2'), { code: 0, out: /Machine d2 / })
  t.equal(shellSafeMachineName({ id: dell(1), name: '$(reboot)' }), dell(1))
})

t.test('the short id of a worker does not give the vote to a similar machine', async (t) => {
  const worker = approve(pending(dell(1), 'd1'), 'sticky', 'worker', 2)
  const { jangada } = await clusterWith(t, worker, pending(dell(2), 'd2'))
  t.match(await jangada('machine admit 4c4c4544 --voter'), {
    code: 1,
    err: /more than one machine/,
  })
  t.match(await jangada(`machine admit ${dell(2).slice(0, 22)}`), { code: 0, out: /Machine d2 / })
})

t.test('a short id does not remove the volume of a similar machine', async (t) => {
  const { node, jangada } = await clusterWith(t)
  const volume = { v: 1, name: 'data', driver: 'local', unit: '', sinceMs: 1 } as const
  node.store.put(
    machine(dell(1), 'd1'),
    machine(dell(2), 'd2'),
    volumes.put({ ...volume, machine: dell(2) }, dell(2), 'data'),
  )
  const { value } = await node.ask('DELETE', '/v1/volumes/data?machine=4c4c4544')
  t.match(value, { error: { message: /more than one machine/ } })
  t.match(await jangada('volumes'), { out: /data/ })
})
