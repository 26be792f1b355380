import t from 'tap'
import type { Run } from '../../../src/base/units/run.ts'
import type { UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import {
  ImageHolders,
  imagesPerMachineMax,
  rememberMs,
} from '../../../src/node/leader/image-holders.ts'
import { runs } from '../../support/unit-state.ts'

const running = (image: string, imageDigest: string, sinceMs = 0, run: Run = runs.running) =>
  ({ kind: 'state', state: { image, imageDigest, sinceMs, run } as UnitStateRecord }) as const
const anyMachine = (): boolean => true

t.test('only machines with the same image as the newest container are sources', async (t) => {
  const holders = new ImageHolders()
  holders.receive('n1', [running('app', 'old', 7, runs.stopping)], 0)
  holders.receive(
    'n2',
    [running('docker.io/library/app:latest', 'new', 3), running('app', 'old', 1)],
    0,
  )
  holders.receive('n3', [running('app:latest', 'new', 2), running('app:2', 'other', 9)], 0)
  t.same(holders.find('app:latest', anyMachine, 0), [
    { machine: 'n2', id: 'new' },
    { machine: 'n3', id: 'new' },
  ])
})

t.test(
  'a report from a machine that may not serve images does not hide other sources',
  async (t) => {
    const holders = new ImageHolders()
    holders.receive('voter', [running('app', 'real', 1)], 0)
    holders.receive('worker', [running('app', 'invented', 2)], 0)
    t.same(
      holders.find('app:latest', (machine) => machine === 'voter', 0),
      [{ machine: 'voter', id: 'real' }],
    )
  },
)

t.test('machines with the same digest are sources, whatever ids their stores give', async (t) => {
  const holders = new ImageHolders()
  const [digest, older] = ['d', 'e'].map((digit) => `sha256:${digit.repeat(64)}`)
  const receive = (machine: string, id: string, registryDigest: string, sinceMs: number) => {
    const { kind, state } = running('app', id, sinceMs)
    holders.receive(machine, [{ kind, state: { ...state, registryDigest } }], 0)
  }
  receive('classic', 'configuration', digest!, 2)
  receive('containerd', digest!, digest!, 3)
  receive('outdated', 'other', older!, 1)
  for (const name of ['app:latest', `app@${digest}`]) {
    const machines = holders.find(name, anyMachine, 0).map(({ machine }) => machine)
    t.same(machines, ['classic', 'containerd'], name)
  }
})

t.test('an image is forgotten after a while, or if its machine reports too many', async (t) => {
  const holders = new ImageHolders()
  const others = Array.from({ length: imagesPerMachineMax - 1 }, (_, at) =>
    running(`other:${at}`, 'id'),
  )
  holders.receive('n1', [running('first', 'id'), running('second', 'id'), ...others], 0)
  t.same(holders.find('first:latest', anyMachine, 0), [])
  t.same(holders.find('second:latest', anyMachine, rememberMs), [{ machine: 'n1', id: 'id' }])
  t.same(holders.find('second:latest', anyMachine, rememberMs + 1), [])
})

t.test('the images of a machine that reports no more are not kept', async (t) => {
  const holders = new ImageHolders()
  holders.receive('removed', [running('app', 'id')], 0)
  holders.receive('n1', [running('app', 'id')], 1)
  holders.receive('n2', [running('app', 'id')], rememberMs + 1)
  // At the time 0, no image that is still kept counts as too old.
  const machines = holders.find('app:latest', anyMachine, 0).map(({ machine }) => machine)
  t.same(machines, ['n1', 'n2'])
})
