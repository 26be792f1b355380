import t from 'tap'
import { type Claimant, findBmcOwners } from '../../../src/core/power/bmc-owners.ts'

const uuid = '00112233445566778899aabbccddeeff'
const other = 'f'.repeat(31) + '0'
const bmc = (reported: string, machine?: string) => ({
  address: { protocol: 'ipmi', host: 'h', port: 623, user: 'u', uuid: reported } as const,
  ...(machine && { machine }),
})
const claim = (id: string, claimed = uuid, isAdmitted = true) => ({ id, uuid: claimed, isAdmitted })

/** For each BMC: its machine, with a question mark unless it is verified. */
function ownersOf(bmcs: ReturnType<typeof bmc>[], claimants: Claimant[]): string {
  const owners = findBmcOwners(bmcs, claimants)
  return bmcs
    .map((each) => owners.get(each))
    .map((owner) => (owner ? owner.machine + (owner.isVerified ? '' : '?') : '-'))
    .join(' ')
}

t.test('a BMC belongs to the machine with its UUID, in any of three byte orders', async (t) => {
  const orders = [uuid, '33221100554477668899aabbccddeeff', 'ffeeddccbbaa99887766554433221100']
  for (const each of orders) t.equal(ownersOf([bmc(each)], [claim('a'), claim('b', other)]), 'a')
  t.equal(ownersOf([bmc(other), bmc('')], [claim('a')]), '- -')
})

t.test('a UUID that two machines or two BMCs have shows nothing', async (t) => {
  t.equal(ownersOf([bmc(uuid)], [claim('a'), claim('b')]), '-')
  t.equal(ownersOf([bmc(uuid), bmc(uuid)], [claim('a')]), '- -')
  t.equal(ownersOf([bmc(uuid, 'a'), bmc(uuid)], [claim('a')]), 'a? -')
  t.equal(ownersOf([bmc(uuid, 'a'), bmc(uuid, 'b')], [claim('a'), claim('b')]), 'a? b?')
})

t.test('a machine that is not admitted verifies nothing, and takes no BMC away', async (t) => {
  t.equal(ownersOf([bmc(uuid)], [claim('x', uuid, false)]), 'x?')
  t.equal(ownersOf([bmc(uuid)], [claim('x', uuid, false), claim('a')]), 'a')
  t.equal(ownersOf([bmc(uuid)], [claim('x', uuid, false), claim('y', uuid, false)]), '-')
})

t.test('a machine loses the BMC of a board that it has left', async (t) => {
  const moved = { ...claim('a'), hasLeftBoard: true }
  t.equal(ownersOf([bmc(uuid)], [moved]), '-')
  t.equal(ownersOf([bmc(uuid, 'a')], [moved]), 'a?')
  t.equal(ownersOf([bmc(uuid), bmc(other, 'a')], [moved]), '- a?')
})

t.test("an administrator's word assigns a BMC, but does not verify it", async (t) => {
  t.equal(ownersOf([bmc(uuid, 'a')], [claim('a')]), 'a')
  t.equal(ownersOf([bmc(uuid, 'b')], [claim('a')]), 'b?')
  t.equal(ownersOf([bmc(uuid), bmc(other, 'a')], [claim('a')]), '- a?')
})
