/** The job of the DNS challenge: its file, its machine, and who may reach it. */
import t from 'tap'
import { legoJob, legoSecrets } from '../../../src/base/network/lego.ts'
import { chooseLegoMachine, legoUnitFile } from '../../../src/core/certificates/lego.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { UnitRecord } from '../../../src/core/records/schemas/unit.ts'
import {
  checkLimitedTokenMayUseSecret,
  checkMachineMayReadSecret,
} from '../../../src/core/trust/secret-access.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import { isPrivilegedUnit } from '../../../src/core/units/privileged-settings.ts'
import {
  hasAccess,
  hasJobAccess,
  requireMayExec,
  restorePermissions,
} from '../../../src/node/workloads/permissions.ts'

const unit = `${legoJob}@1.service`
const url = 'https://ca.test:14000/%i/${HOME}/"\\'
const file = legoUnitFile({
  dns: { provider: 'rfc2136', domains: undefined, resolvers: [], image: 'lego' },
  url,
  rootPem: 'first\r\nsecond',
  email: "o'hara@a.test",
  csrPem: 'request',
  machineId: 'a'.repeat(32),
})

t.test('the settings reach lego unchanged, in a container without privileges', async (t) => {
  const parsed = parseContainerUnit(unit, file)
  if (!parsed.ok) throw new Error(JSON.stringify(parsed.problems))
  t.notOk(isPrivilegedUnit(parsed.spec))
  const keyPath = "accounts/ca.test_14000/o'hara@a.test/keys/o'hara@a.test.key"
  for (const word of [`--server=${url}`, 'first\r\nsecond', keyPath])
    t.match(JSON.stringify(parsed.spec), JSON.stringify(word))
})

t.test('the machines that may vote take turns, and a worker is never chosen', async (t) => {
  const machines = [{ roleCeiling: 'worker' }, { status: 'lost' }, { drain: {} }, {}, {}].map(
    (fields, at) =>
      ({ id: String(at), roleCeiling: 'voter', status: 'ready', ...fields }) as MachineRecord,
  )
  t.same(
    [0, 1, 2].map((failures) => chooseLegoMachine(machines, failures)?.id),
    ['3', '4', '3'],
  )
  t.equal(chooseLegoMachine(machines.slice(0, 3), 0), undefined)
})

t.test('no limited token reaches the job, and nobody runs a command in it', async (t) => {
  const admin = restorePermissions({ isPrivileged: true, mayUseHostUnits: true })
  t.throws(() => requireMayExec(admin, { name: unit, file } as UnitRecord), /credentials/)
  for (const limits of [{ units: ['*'] }, { machines: { zone: ['a'] } }, { project: 'shop' }]) {
    t.notOk(hasAccess({ ...admin, limits }, unit))
    t.notOk(hasJobAccess({ ...admin, limits }, legoJob))
    for (const name of Object.values(legoSecrets))
      t.ok(checkLimitedTokenMayUseSecret(limits, 'web.service', name, { name, units: ['*'] }))
  }
})

t.test('only the machine of the job gets its secrets', async (t) => {
  for (const name of Object.values(legoSecrets)) {
    const facts = {
      unit,
      job: legoJob,
      name,
      isPlaced: true,
      unitSecrets: [name],
      record: { name },
    }
    t.equal(checkMachineMayReadSecret(facts), undefined)
    for (const change of [{ isPlaced: false }, { job: undefined }, { unit: 'web@1.service' }])
      t.match(checkMachineMayReadSecret({ ...facts, ...change }), { code: 'JGD_FORBIDDEN' })
  }
})
