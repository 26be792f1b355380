/** Other programs change the kernel's network of a machine in the overlay. */
import t from 'tap'
import { startWithOneVoter } from '../../sim/helpers/cluster-helpers.ts'
import { startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'

const cluster = await startWithOneVoter(2)
const machine = cluster.machines[1]!
const { overlay } = machine
await startUnit(cluster, 'web.service', unitFile('OverlayNetwork=shop:web\nServicePort=80:80'))
await cluster.runFor(10_000)

const reasons = (): string => {
  const record = cluster.records.machines.values.find(({ id }) => id === machine.id)
  const conditions = record?.conditions?.filter(({ type }) => type === 'NetworkUnavailable') ?? []
  return conditions.map(({ reason }) => reason).join()
}
const gets = (wanted: string) => cluster.runUntil(() => reasons() === wanted, 35_000)

await t.test('a flush of nftables does not leave the boundaries open until a poll', async (t) => {
  for (let count = 0; count < 3; count += 1) {
    overlay.flush()
    t.ok(await cluster.runUntil(() => overlay.tables !== undefined, 100))
    await cluster.runFor(1300)
  }
})

await t.test('the number of checks is bounded, however often the kernel changes', async (t) => {
  const isIntact = overlay.isIntact.bind(overlay)
  for (const [change, checksMax] of [
    [undefined, 2],
    ['other', 6],
    ['loss', 31],
  ] as const) {
    let checks = 0
    overlay.isIntact = () => {
      checks += 1
      return isIntact()
    }
    for (let step = 0; step < 300; step += 1) {
      if (change !== undefined) overlay.announce?.(change)
      await cluster.runFor(100)
    }
    t.ok(checks >= checksMax - 1 && checks <= checksMax, `${checks} checks: ${change ?? 'idle'}`)
  }
})

await t.test('forwarding is left to an engine that is still starting', async (t) => {
  machine.crash()
  machine.engine.hang()
  overlay.forwarding = 'off'
  machine.start()
  await cluster.runFor(20_000)
  t.equal(overlay.forwarding, 'off')
  machine.engine.restart()
  t.ok(await cluster.runUntil(() => overlay.forwarding === 'on', 60_000))
})

await t.test(
  'a failed repair is one condition, which outlasts a restart of the node',
  async (t) => {
    const outlastsRestart = async (reason: string): Promise<void> => {
      t.ok(await gets(reason), reason)
      machine.crash()
      machine.start()
      t.notOk(await cluster.runUntil(() => reasons() !== reason, 20_000))
    }
    overlay.applyError = new Error('nft could not run')
    await outlastsRestart('OverlaySetupFailed')
    overlay.forwarding = 'locked'
    await outlastsRestart('ForwardingOff')
    overlay.applyError = undefined
    overlay.forwarding = 'on'
    t.ok(await gets(''))
  },
)

await t.test("the loss of the engine's rules does not wait for their rare check", async (t) => {
  for (let count = 0; count < 2; count += 1) {
    machine.hasEngineRules = false
    overlay.flush()
    t.ok(await gets('FirewallRulesMissing'))
    machine.hasEngineRules = true
    t.ok(await gets(''))
  }
})
