import t from 'tap'
import { networkMembers, units } from '../../../src/core/records/keyspace.ts'
import { listRecords } from '../../../src/node/cluster-state/follow.ts'
import { putUnit, startOverlay } from '../../node/leader/overlay/fixture.ts'

t.test(
  'a container keeps its login, even if the leader first sees it during an update',
  async (t) => {
    const { store, model, settle, run } = await startOverlay(1)
    const name = 'web.service'
    const submit = async (route: string) => {
      store.put(...putUnit(name, `OverlayNetwork=a\nServiceHost=${route}`))
      await settle()
      return model.units.get(name)!.value
    }
    const next = await submit('a.test:80')
    const { revision: from = '' } = await submit('a.test:80,login=staff')
    run(name, 1, 10)
    store.put(units.put({ ...next, turn: { from, delayMs: 0, monitorMs: 0 } }, name))
    await settle()
    const [endpoint] = await listRecords(store, networkMembers, 'local', {
      under: ['jangada-proxy'],
    })
    t.has(endpoint?.value, { revision: from, hosts: [{ login: 'staff' }] })
  },
)
