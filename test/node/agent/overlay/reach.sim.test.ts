/** Which machines hear of a container on another machine. */
import t from 'tap'
import { startWithOneVoter } from '../../../sim/helpers/cluster-helpers.ts'
import { recordWatches } from '../../../sim/helpers/served-watches.ts'
import {
  setDesiredState,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../../sim/helpers/unit-helpers.ts'

/** The messages for a machine on the network `shop`, and for one on another network. */
const cases = [
  { name: 'published', rules: '', flags: '-p 8080:80', messages: [0, 0] },
  { name: 'member', rules: 'OverlayNetwork=shop', flags: '-p 8081:80', messages: [1, 0] },
  // By default, every machine runs a proxy.
  { name: 'host', rules: 'OverlayNetwork=own\nServiceHost=shop.example.org:80', messages: [1, 1] },
  { name: 'service', rules: 'OverlayNetwork=shop\nServicePort=8082:80', messages: [2, 1] },
  { name: 'forwarded', rules: 'ForwardPorts=true', flags: '-p 8083:80', messages: [1, 1] },
]

t.test('the stop of a container reaches only the machines that route to it', async (t) => {
  const cluster = await startWithOneVoter(3)
  const voter = cluster.machines[0]!
  const workers = cluster.machines.slice(1)
  const watches = recordWatches([voter])
  for (const worker of workers) worker.crash()
  for (const worker of workers) worker.start()
  const start = async (name: string, machine: string, rules: string, flags = '') => {
    await startUnit(
      cluster,
      `${name}.service`,
      unitFile(`MachineID=${machine}\n${rules}`, { flags }),
    )
    await waitUntilUnitsRunExactlyOnce(cluster, `${name}.service`)
  }
  await start('neighbour', workers[0]!.id, 'OverlayNetwork=shop')
  await start('stranger', workers[1]!.id, 'OverlayNetwork=blog')
  for (const { name, rules, flags } of cases) await start(name, voter.id, rules, flags)
  await cluster.runFor(10_000)
  const takeCounts = (): number[] =>
    workers.map(({ id }) => {
      const own = watches.filter(({ watcher }) => watcher === id)
      const sent = own.flatMap(({ batches }) => batches.splice(0))
      return sent.filter(({ events }) => events.length > 0).length
    })
  takeCounts()
  for (const { name, messages } of cases) {
    await setDesiredState(cluster, `${name}.service`, 'loaded')
    await cluster.runFor(10_000)
    t.same(takeCounts(), messages, name)
  }
})
