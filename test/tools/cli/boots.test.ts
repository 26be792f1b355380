import { setTimeout as pause } from 'node:timers/promises'
import t from 'tap'
import { machineId, type MachineId } from '../../../src/base/ids.ts'
import { type Boot, applyBootStep } from '../../../src/core/netboot/boots/boot.ts'
import type { BootStep } from '../../../src/core/netboot/boots/step.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
import { bootsCall, type BootsOfNode } from '../../../src/node/boot/boots-call.ts'
import type { WakeRequest } from '../../../src/node/boot/wake.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { answering, ids, machine, type NodeChanges } from '../../node/api/fixture.ts'
import { makeTestCluster, type TestCluster } from './fixture.ts'

const macs = { n4: '52:54:00:00:00:04', n5: '52:54:00:00:00:05', n6: '52:54:00:00:00:06' }
const n4 = machineId('4'.repeat(32))

const admission = (
  state: AdmissionRecord['state'],
  atMs: number,
  id = n4,
): ReturnType<typeof keyspace.admissions.put> =>
  keyspace.admissions.put(
    {
      v: 1,
      machineId: id,
      state,
      keyHash: 'b'.repeat(64),
      publicKey: '',
      name: 'n4',
      macs: [macs.n4],
      uuid: '',
      address: '10.77.0.150',
      by: 'nonce',
      tokenId: '',
      roleCeiling: 'worker',
      sticky: true,
      requestedMs: atMs,
      decidedMs: state === 'joined' ? atMs : 0,
    },
    id,
  )

function bootOf(mac: string, steps: readonly (readonly [number, BootStep])[]): Boot {
  let boot: Boot | undefined
  for (const [atMs, step] of steps) boot = applyBootStep(boot, mac, step, atMs)
  return boot as Boot
}

/** n1 serves the API, and n2 is the boot node. The clock of n2 is an hour ahead. */
async function bootCluster(
  test: Parameters<typeof makeTestCluster>[0],
  boots: () => readonly Boot[],
  changes: NodeChanges = {},
): Promise<TestCluster> {
  const hour = 3_600_000
  const anHourLater = <T extends { beganMs: number; lastMs: number }>(stage: T): T => ({
    ...stage,
    beganMs: stage.beganMs + hour,
    lastMs: stage.lastMs + hour,
  })
  const bootsAhead = (): BootsOfNode => ({
    wallMs: Date.now() + hour,
    boots: boots().map((boot) => ({
      mac: boot.mac,
      stages: boot.stages.map(anHourLater),
      earlierEnds: boot.earlierEnds.map(anHourLater),
    })),
  })
  const cluster = await makeTestCluster(test, {
    answers: [
      answering(bootsCall, async (id) =>
        id === ids.n2 ? bootsAhead() : { wallMs: Date.now(), boots: [] },
      ),
    ],
    ...changes,
  })
  cluster.node.store.put(machine(ids.n2, 'n2', { bootAddresses: ['10.77.0.2'] }))
  return cluster
}

const bootOfN4 = (beganMs: number): Boot => {
  const file = { file: 'undionly.kpxe' }
  return bootOf(macs.n4, [
    [beganMs, { kind: 'discover', client: 'pxe' }],
    [beganMs + 4000, { kind: 'ack', client: 'pxe' }],
    [beganMs + 5000, { kind: 'file-begin', ...file }],
    [beganMs + 7000, { kind: 'file-end', ...file, complete: true }],
  ])
}

t.test(
  'any node shows the boot progress of each machine, and why a machine is stuck',
  async (t) => {
    const beganMs = Date.now() - 45_000
    const { node, jangada } = await bootCluster(t, () => [
      bootOf(macs.n5, [[beganMs, { kind: 'discover', client: 'pxe' }]]),
      bootOf(macs.n6, [[beganMs + 1, { kind: 'discover', client: 'uefi-http' }]]),
      bootOfN4(beganMs + 2000),
    ])
    node.store.put(admission('pending', beganMs + 35_000))
    const { out, code } = await jangada('boots')
    t.equal(code, 0)
    t.match(
      out,
      new RegExp(
        [
          'MACHINE +STAGE +FOR',
          `${macs.n5} +firmware requests an address +\\w+`,
          `${macs.n6} +firmware requests an address +\\w+`,
          'n4 +waits for admission +\\w+',
          '',
          `${macs.n5}, ${macs.n6}`,
          '  problem: another DHCP server answers .*',
          '  next: let the other server assign the addresses: .*',
          '',
          'n4',
          '  problem: an operator has to admit the machine',
          '  next: .* "jangada machine admit 4{32}"; add --disk to let a new machine use an empty disk and vote',
          '',
        ].join('\n'),
      ),
    )
  },
)

t.test(
  'the boot of one machine is shown as a timeline that ends when the machine is ready',
  async (t) => {
    const beganMs = Date.now() - 45_000
    const { node, jangada } = await bootCluster(t, () => [bootOfN4(beganMs)])
    node.store.put(admission('pending', beganMs + 33_000))
    for (const name of ['n4', '4444', macs.n4.toUpperCase()]) {
      t.match(
        (await jangada(['boots', name])).out,
        /^n4, 52:54:.*, 10\.77\.0\.150: waits for admission, for/,
      )
    }
    node.store.put(
      admission('joined', beganMs + 36_000),
      machine(n4, 'n4', { statusSinceMs: beganMs + 38_000 }),
    )
    const { value } = await node.ask('GET', '/status', undefined, { listener: 'plain' })
    t.match(
      value.boots.at(-1),
      { name: 'n4', isReady: true, problem: null },
      'the status shows the boot too',
    )
    const timeline = await untilFresh(() => jangada('boots n4'), /is ready/)
    t.match(
      timeline,
      new RegExp(
        [
          '^n4, 52:54:00:00:00:04, 10.77.0.4: ready for \\w+, after a boot of 38.0s',
          '',
          'BEGAN +TOOK +STAGE',
          '\\+0.0s +4.0s +firmware has an address',
          '\\+5.0s +2.0s +has loaded undionly.kpxe',
          '\\+36.0s +0.0s +is admitted',
          '\\+38.0s +0.0s +is ready',
          '$',
        ].join('\n'),
      ),
    )
  },
)

/** Repeats `run` until its output matches, because the node caches responses for one second. */
async function untilFresh(run: () => Promise<{ out: string }>, pattern: RegExp): Promise<string> {
  for (;;) {
    const { out } = await run()
    if (pattern.test(out)) return out
    await pause(100)
  }
}

t.test('the output names a boot node that does not respond', async (t) => {
  const { jangada } = await bootCluster(t, () => [], {
    clock: { ...systemClock(), after: (ms, fire) => systemClock().after(ms / 10, fire) },
    answers: [
      answering(bootsCall, (id) => (id === ids.n2 ? new Promise(() => undefined) : noBoots())),
    ],
  })
  t.match(await jangada('boots'), {
    code: 1,
    err: /^no boot node remembers a boot\n[^]*\nno response from n2\n$/,
  })
  t.match(await jangada('boots n9'), { code: 1, err: /n2.*no boot node remembers a boot of n9/ })
})

const noBoots = async (): Promise<BootsOfNode> => ({ wallMs: Date.now(), boots: [] })

t.test('--follow does not repeat the lines of two machines with one MAC address', async (t) => {
  const interrupt = new AbortController()
  const boot = bootOf(macs.n4, [[Date.now(), { kind: 'discover', client: 'pxe' }]])
  const { node, jangada } = await bootCluster(t, () => [boot])
  node.store.put(admission('joined', 1), admission('pending', 2, machineId('5'.repeat(32))))
  let polls = 0
  const { out } = await jangada('boots --follow --no-legend', {
    signal: interrupt.signal,
    sleep: async () => {
      polls += 1
      if (polls === 2) interrupt.abort()
    },
  })
  t.match(out, /waits for admission/)
  t.notMatch(out, /^n4 waits for admission/m)
})

t.test('--follow prints a line for each new stage', async (t) => {
  const interrupt = new AbortController()
  const steps: (readonly [number, BootStep])[] = [[Date.now(), { kind: 'discover', client: 'pxe' }]]
  let polls = 0
  // The node caches its response for one second, so only every other poll gets a fresh response.
  const clock = { ...systemClock(), monotonicMs: () => polls * 550 }
  const { jangada } = await bootCluster(t, () => [bootOf(macs.n4, steps)], { clock })
  const { out } = await jangada('boots --follow --no-legend', {
    signal: interrupt.signal,
    sleep: async () => {
      polls += 1
      if (polls === 1) steps.push([Date.now(), { kind: 'ack', client: 'pxe' }])
      if (polls === 5) interrupt.abort()
    },
  })
  const line = `${macs.n4} firmware has an address\n`
  t.equal(out.split(line).length, 2, 'the stage is printed once')
  t.ok(out.endsWith(line))
})

t.test(
  '"power on" sends Wake-on-LAN from a node on the same link, and reports that the machine boots',
  async (t) => {
    const requests: (readonly [MachineId, WakeRequest])[] = []
    let boots: readonly Boot[] = []
    const { node, jangada } = await bootCluster(t, () => boots, {
      sendWakeOnLanFrom: async (id, request) => {
        requests.push([id, request])
        if (id !== ids.n3) return []
        boots = [bootOf(macs.n5, [[Date.now() + 1, { kind: 'discover', client: 'pxe' }]])]
        return ['eth1']
      },
    })
    t.match(await jangada('machine power on n9'), {
      code: 1,
      err: /knows no machine n9[^]*jangada boots/,
    })
    t.match(await jangada(`machine power on ${macs.n5}`), {
      code: 1,
      err: new RegExp(`does not know the link of .*\\nnext: .*lease reserve ${macs.n5} ADDRESS`),
    })
    const binding = {
      v: 1,
      mac: macs.n5,
      address: '10.88.0.150',
      subnet: '10.88.0.0/24',
      boundMs: 1,
      seenMs: 1,
    } as const
    node.store.put(keyspace.bindingsByMachine.put(binding, macs.n5, '10.88.0.0-24'))
    const withoutNodeOnLink = await jangada(`machine power on ${macs.n5}`)
    t.match(withoutNodeOnLink, {
      code: 1,
      err: /no ready node is on the link of 52:54:[^]*by hand/,
    })

    node.store.put(machine(ids.n3, 'n3', { address: '10.88.0.3' }))
    requests.length = 0
    const { code, out } = await jangada(`machine power on ${macs.n5}`)
    t.same(
      requests,
      [[ids.n3, { macs: [macs.n5], addresses: ['10.88.0.150'] }]],
      'the nearest node sends the packet',
    )
    t.match(
      out,
      /^n3 has sent Wake-on-LAN packets to 52:54:00:00:00:05 on eth1\n[^]* started booting after/,
    )
    t.equal(code, 0)

    t.comment('a machine that is on, and one that does not react')
    t.match(await jangada('machine power on n1'), { code: 0, out: 'n1 is on and ready\n' })
    node.store.put(
      admission('joined', 1),
      machine(n4, 'n4', { status: 'lost', address: '10.88.0.4' }),
    )
    const silent = await jangada('machine power on n4 --timeout 1s', { sleep: (ms) => pause(ms) })
    t.match(silent, { code: 1, err: /n4 has not begun to boot within 1s[^]*enable Wake-on-LAN/ })
  },
)
