/** Tests the file in which a voter records the most recent loss of quorum, including on a full disk. */
import t from 'tap'
import { clusterId } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { quorumLost, quorumLostOn } from '../../../src/core/alerts/cluster-rules.ts'
import { alertOf } from '../../../src/core/alerts/evaluate.ts'
import { type Incident, IncidentFile } from '../../../src/node/alerts/quorum-incident.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { quietLog } from '../boot/simulated-link.ts'

const cluster = clusterId('a'.repeat(32))
const firing: Incident = {
  v: 1,
  clusterId: cluster,
  id: 'first',
  alert: alertOf(quorumLost, quorumLostOn({ id: 'm1', name: 'n1' }), 0),
  waiting: { firing: [], resolved: ['ops'] },
}

function openFile(disk: SimulatedDisk, id = cluster): IncidentFile {
  const random = new SeededRandom(1)
  const clock = new SimulatedClock(new SimulatedTime(random), random)
  return new IncidentFile({ clusterId: id, disk: disk.mount(), clock, log: quietLog })
}

t.test(
  'on a full disk, a firing alert stays recorded, and a resolved one is dropped',
  async (t) => {
    const disk = new SimulatedDisk(new SeededRandom(1))
    await openFile(disk).write(firing)
    disk.capacityBytes = 0
    await openFile(disk).write(firing)
    t.same(await openFile(disk).read(), firing)
    await openFile(disk).write({ ...firing, resolvedMs: 1 })
    t.equal(await openFile(disk).read(), undefined, 'no old incident can hide the next quorum loss')
  },
)

t.test('a machine that has joined another cluster ignores the file', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  await openFile(disk).write(firing)
  t.equal(await openFile(disk, clusterId('b'.repeat(32))).read(), undefined)
})
