import t from 'tap'
import { resolveContainer } from '../../../src/node/agent/unit-container.ts'
import { specOf } from '../../core/units/helpers.ts'
import { ids, unitFile } from '../api/fixture.ts'

const digest = 'a'.repeat(64)

function resolve(image: string): ReturnType<typeof resolveContainer> {
  const spec = specOf(unitFile(image), 'a.service')
  const host = { hostname: () => 'blob', readTextFile: async () => null }
  return resolveContainer({ host, machineId: ids.n1, address: () => '10.77.0.1' }, spec)
}

t.test(
  'a unit cannot bypass unit file validation by using %H to refer to a cluster-built image',
  async (t) => {
    await t.resolves(resolve(`blob.jangada.invalid/web:${digest}`))
    await t.rejects(resolve(`%H.jangada.invalid/web:${digest}`), { code: 'JGD_UNIT_UNSUPPORTED' })
  },
)
