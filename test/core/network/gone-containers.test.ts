import t from 'tap'
import { quarantineMs } from '../../../src/core/network/bridges.ts'
import { GoneContainers } from '../../../src/core/network/gone-containers.ts'
import { emptyView } from '../../../src/core/network/local-view.ts'
import type { BackendRecord } from '../../../src/core/records/schemas/overlay.ts'

const address = '10.192.8.2'
const db: BackendRecord = {
  v: 1,
  address,
  containerId: 'a',
  unit: 'db.service',
  service: 'db.service',
  machine: 'peer',
  isReady: true,
  ports: [],
}

function start(first = [db]) {
  const containers = new GoneContainers()
  const see = (status: 'ready' | 'lost' | undefined, records: BackendRecord[], nowMs = 0) =>
    containers.update({
      records,
      machineOf: () => status && { status },
      view: emptyView('own'),
      nowMs,
    })
  const miss = (count: number, records: BackendRecord[]) => {
    see('lost', records)
    for (let at = 0; at < count; at += 1) containers.noteProbe('peer', false)
    return see('lost', records).gone
  }
  see('ready', first)
  return { containers, see, miss }
}

t.test('short losses do not add up, and each long one resets once', async (t) => {
  const { see, miss } = start()
  for (let loss = 0; loss < 2; loss += 1) {
    t.same([miss(29, [db]), miss(1, [db]), miss(1, [db])], [[], [{ address }], []])
    see('ready', [db])
  }
})

t.test('single lost probes reset nothing', async (t) => {
  const { containers, miss } = start()
  t.same(miss(1, []), [])
  containers.noteProbe('peer', true)
  t.same(miss(1, []), [])
})

t.test('a stopping container keeps its connections, unless its machine dies', async (t) => {
  const { containers, see, miss } = start()
  t.same(see('ready', []).gone, [])
  t.same(miss(2, []), [{ address }])
  t.same(containers.machinesToProbe, [])
})

t.test('a container that has stopped long ago is forgotten', async (t) => {
  const { see, miss } = start()
  see('ready', [])
  t.same([see('ready', [], quarantineMs).gone, miss(2, [])], [[], []])
})

t.test('the containers of a removed machine are gone without a probe', async (t) => {
  const { see } = start()
  t.same(see(undefined, [db]).gone, [], 'the list of machines may only be late')
  t.same(see(undefined, []).gone, [{ address }])
})

t.test('a restart needs a check only if the machine was cut off', async (t) => {
  const { see, miss } = start()
  const next = { ...db, containerId: 'b' }
  t.same(see('ready', [next]).restarted, [])
  miss(1, [next])
  t.same(see('ready', [{ ...db, containerId: 'c' }]), { gone: [], restarted: [{ address }] })
})

t.test('a forwarded port is reset without the others of its machine', async (t) => {
  const at = (port: number): BackendRecord => ({
    ...db,
    isForwarded: true,
    ports: [{ protocol: 'tcp', port, target: port }],
  })
  t.same(start([at(80), at(81)]).miss(2, [at(81)]), [{ address, port: 80 }])
})
