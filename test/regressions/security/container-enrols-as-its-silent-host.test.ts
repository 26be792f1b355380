/**
 * A container on a netbooted machine requested the boot script. Its packets came from
 * the address of its machine, so it got a genuine boot nonce: the secret with which a booting machine joins the
 * cluster. Once the agent of the machine had been silent for 15 seconds, the container enrolled as that machine.
 */
import t from 'tap'
import { ip, ipxe, mac, uuid } from '../../core/netboot/clients.ts'
import { admissions, machines } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
import { runLoopTurns, simulatedLink } from '../../node/boot/simulated-link.ts'

const machineId = '1'.repeat(32)

const machine = (status: MachineRecord['status'], statusSinceMs: number): MachineRecord => ({
  v: 1,
  id: machineId,
  name: 'm1',
  address: '10.77.0.150',
  keyHash: 'a'.repeat(64),
  metadata: {},
  status,
  statusSinceMs,
  bootId: 'first',
  cpus: 1,
  memoryBytes: 1,
  roleCeiling: 'worker',
  durable: false,
  version: '1',
  featureLevel: 1,
  architecture: 'amd64',
  liveRestore: true,
})

const admission = (state: AdmissionRecord['state'], keyHash: string): AdmissionRecord => ({
  v: 1,
  machineId,
  state,
  keyHash,
  publicKey: '',
  name: 'm1',
  macs: [mac],
  uuid,
  address: '10.77.0.150',
  by: 'nonce',
  tokenId: '',
  roleCeiling: 'worker',
  sticky: true,
  requestedMs: 0,
  decidedMs: 0,
})

t.test('nonces are issued only after the firmware DHCP request and before enrolment', async (t) => {
  const { access, boots, lease, send, wait } = await simulatedLink(t)
  const put = async (...then: ReturnType<typeof machines.put>[]) => {
    await access.transact({ compare: [], then, otherwise: [] })
    await runLoopTurns()
  }
  const address = (await lease({})) ?? ''
  t.notOk(
    boots.isInProgress(mac),
    'a running system gets an address, but does not count as booting',
  )
  await lease({ client: ipxe })
  t.ok(boots.isInProgress(mac))
  await put(admissions.put(admission('pending', 'a'.repeat(64)), machineId))
  t.notOk(boots.isInProgress(mac), 'enrolment ends the boot')

  await put(admissions.put(admission('joined', 'a'.repeat(64)), machineId))
  await put(machines.put(machine('ready', 1), machineId))
  await put(machines.put(machine('lost', 2), machineId))
  for (const fields of [{ ciaddr: ip(address) }, {}, { giaddr: ip(address) }]) {
    await send({ type: 'discover', client: ipxe, ...fields }, { address, port: 68 })
    t.notOk(boots.isInProgress(mac), 'a container of the silent machine cannot begin a boot')
  }

  await lease({ client: ipxe })
  t.ok(boots.isInProgress(mac), 'the machine itself can begin a boot')
  await put(machines.put(machine('ready', 3), machineId))
  t.notOk(boots.isInProgress(mac), 'the boot ends if the machine starts from its disk')

  await lease({ client: ipxe })
  wait(600_000)
  t.notOk(boots.isInProgress(mac), 'a boot ends when its nonce expires')
})
