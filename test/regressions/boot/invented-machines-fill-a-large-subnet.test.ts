/**
 * A host on a /16 boot network sent DHCP requests from fake MAC addresses. The store grew to 28,671 address
 * bindings. For each new binding, the node read all existing bindings, in the thread that also runs Raft.
 */
import t from 'tap'
import type { Mac } from '../../../src/core/netboot/hardware.ts'
import { ip } from '../../core/netboot/clients.ts'
import { bindingsByAddress } from '../../../src/core/records/keyspace.ts'
import { mayAddUnadmitted } from '../../../src/core/netboot/pool.ts'
import { makeBootLink } from '../../node/boot/boot-link.ts'
import { simulatedLink } from '../../node/boot/simulated-link.ts'

const macNumber = (number: number): Mac =>
  `52:54:00:02:${[number >> 8, number & 0xff].map((byte) => byte.toString(16).padStart(2, '0')).join(':')}` as Mac

t.test(
  'fake machines get at most a few thousand addresses, even in the largest pool',
  async (t) => {
    const pool = { first: ip('10.0.0.1'), last: ip('10.255.255.254') }
    t.ok(mayAddUnadmitted(pool, { all: 3000, notBooting: 0 }, true))
    t.notOk(mayAddUnadmitted(pool, { all: 4096, notBooting: 0 }, true))
    t.notOk(
      mayAddUnadmitted(pool, { all: 3000, notBooting: 3000 }, false),
      'some addresses are left for new machines',
    )
  },
)

t.test('the reads per new machine do not grow with the number of bindings', async (t) => {
  const largeLink = makeBootLink('10.76.0.1', 16)
  let reads = 0
  const link = {
    ...largeLink,
    settings: () => {
      reads += 1
      return largeLink.settings()
    },
  }
  const { access, bindings } = await simulatedLink(t, link)
  const bindMany = async (from: number, to: number): Promise<number> => {
    const before = reads
    for (let number = from; number < to; number += 1) {
      await bindings.bind({ mac: macNumber(number), isNetbootClient: true, subnet: link })
    }
    return reads - before
  }
  // The first binding also starts a cleanup, which runs at most once a minute.
  await bindMany(0, 1)
  const first = await bindMany(1, 11)
  await bindMany(11, 500)
  t.equal(await bindMany(500, 510), first)
  t.equal((await access.range(bindingsByAddress.range, 'local')).items.length, 510)
})
