import t from 'tap'
import { assert } from '../../../src/base/assert.ts'
import { clusterId, generation, machineId, unitName } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import { Attachments } from '../../../src/node/agent/exec/attachments.ts'
import { Starts } from '../../../src/node/agent/starts/starts.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedEngine } from '../../sim/ports/engine/engine.ts'

const file = '[Service]\nExecStart=/usr/bin/docker run --pull always busybox:jangada\n'

function createStarts(time: SimulatedTime, random: SeededRandom): Starts {
  const containers = new SimulatedEngine({ time, random: random.fork() })
  return new Starts({
    refresh: () => Promise.resolve(),
    clusterId: clusterId('c'.repeat(32)),
    machineId: machineId('a'.repeat(32)),
    bootId: 'boot',
    host: { hostname: () => 'm1', readTextFile: async () => null },
    address: () => '10.0.0.1',
    engineContainerName: () => undefined,
    containers,
    pull: (...all) => containers.pull(...all),
    proposeImage: () => Promise.reject(new Error('no leader')),
    copyImage: async () => false,
    attachments: new Attachments(containers),
    clock: new SimulatedClock(time, random.fork()),
    fence: {
      requireContact: () => undefined,
      permit: async () => ({ timeoutMs: 2000 }),
      guard: async () => undefined,
      startEnded: () => undefined,
    },
    prepare: () => Promise.resolve(),
    secrets: {
      addToContainer: (container) => Promise.resolve(container),
      fetchAhead: () => Promise.resolve(undefined),
      redact: (_unit, text) => text,
    },
    blobs: {
      addToContainer: (container) => Promise.resolve(container),
      unpack: async () => undefined,
    },
    addresses: {
      addToContainer: async (container) => container,
      waitUntilWithdrawn: async () => {},
    },
    clusterSocket: { addToContainer: (container) => container, link: async () => undefined },
    jobInstances: { addToContainer: async (container) => container },
    privilegedObjects: { requireMayCreate: async () => undefined },
    keptVolumes: { addToContainer: async (container) => container },
    networks: { create: () => Promise.resolve(), addToContainer: async (container) => container },
    isStoppingContainers: () => false,
    onStuck: () => undefined,
    beforeRemoval: () => Promise.resolve(),
    requireStartAllowed: () => Promise.resolve(),
    requireReplacementAllowed: () => Promise.resolve(),
  })
}

/**
 * A start was cancelled just as it began to wait. The resulting promise rejection was unhandled, so the process exited.
 */
t.test('cancelling a start just as it begins to wait causes no unhandled rejection', async (t) => {
  const rejected: unknown[] = []
  const record = (reason: unknown): void => void rejected.push(reason)
  process.on('unhandledRejection', record)
  t.teardown(() => process.off('unhandledRejection', record))
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const starts = createStarts(time, random)
  const parsed = parseContainerUnit('web.service', file)
  assert(parsed.ok, 'the unit file is valid')
  const cancel = new AbortController()
  const action = {
    kind: 'start',
    unit: unitName('web.service'),
    generation: generation(1),
    hash: 'h',
    restarts: 0,
    leftovers: [],
  } as const
  const report = (): void => cancel.abort()
  const outcome = starts.start(action, parsed.spec, cancel.signal, {
    report,
    areImagesPulled: false,
  })
  t.same(await time.runUntilSettled(outcome, 10_000), { kind: 'cancelled' })
  await time.runFor(10_000)
  t.same(rejected, [], 'there is no unhandled rejection')
})
