/** `UpdateParallelism=`: the changed instances of a template are replaced a few at a time. */
import t from 'tap'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import type { Health } from '../../../src/core/reconcile/types.ts'
import fc from '../../support/fast-check.ts'
import { TestMachine } from './helpers.ts'

const names = [1, 2, 3, 4].map((number) => `web@${number}.service`)
const delayMs = 5000

class Service extends TestMachine {
  readonly #parallelism: number

  /** Initially, all instances have been running the file `a` for the full update delay. */
  constructor(parallelism: number) {
    super()
    this.#parallelism = parallelism
    this.deploy('a')
    this.wait()
  }

  change(name: string, hash: string): void {
    const update = { startsFirst: false, parallelism: this.#parallelism, delayMs }
    this.place(name, { hash, rules: { restart: 'no', update } })
  }

  deploy(hash: string): void {
    for (const name of names) this.change(name, hash)
    this.settle()
  }

  wait(): void {
    this.nowMs += delayMs
    this.settle()
  }

  setHealth(name: string, status: Health): void {
    const id = this.idOf(name)
    this.containers = this.containers.map((each) =>
      each.id === id ? { ...each, health: { status, output: '' } } : each,
    )
  }

  /** One character per instance: the hash of the file that it runs, or `-` if it is not running. */
  get files(): string {
    const owners = this.containers.flatMap(({ state, labels }) =>
      state === 'running' ? (readLabels(labels) ?? []) : [],
    )
    return names.map((name) => owners.find(({ unit }) => unit === name)?.hash ?? '-').join('')
  }
}

t.test('the next instances are replaced when the new ones have run for the delay', async (t) => {
  const service = new Service(2)
  service.deploy('b')
  t.equal(service.files, 'bbaa')
  t.match(service.message('web@3.service'), /keeps running until web@1.service is ready/)
  t.equal(service.lastResult?.nextReconcileMs, service.nowMs + delayMs)
  service.wait()
  t.equal(service.files, 'bbbb')
})

t.test('an update waits for the health check, even across an agent restart', async (t) => {
  const service = new Service(1)
  service.deploy('b')
  service.setHealth('web@1.service', 'starting')
  service.restartAgent()
  service.settle()
  service.wait()
  t.equal(service.files, 'baaa')
  service.setHealth('web@1.service', 'healthy')
  service.settle()
  t.equal(service.files, 'bbaa')
})

t.test(
  'an update pauses at a failure, and a rollback restarts only the failed instance',
  async (t) => {
    const service = new Service(1)
    const untouched = names.slice(1).map((name) => service.idOf(name))
    service.deploy('b')
    service.exit(service.idOf('web@1.service'), 1)
    service.wait()
    service.wait()
    t.equal(service.files, '-aaa')
    service.deploy('a')
    t.equal(service.files, 'aaaa')
    t.same(
      names.slice(1).map((name) => service.idOf(name)),
      untouched,
    )
  },
)

t.test(
  'an unhealthy container is replaced immediately, and the other instances wait for it',
  async (t) => {
    const service = new Service(1)
    service.setHealth('web@3.service', 'unhealthy')
    service.deploy('b')
    t.equal(service.files, 'aaba')
  },
)

t.test('an update never takes down more instances than its parallelism allows', async (t) => {
  // Instance changes, actions and clock advances are interleaved at random.
  const steps = fc.array(fc.tuple(fc.constantFrom('change', 'act', 'wait'), fc.nat(3)), {
    maxLength: 60,
    size: 'max',
  })
  const property = fc.property(fc.integer({ min: 1, max: 3 }), steps, (parallelism, all) => {
    const service = new Service(parallelism)
    for (const [step, at] of all) {
      if (step === 'change') service.change(names[at] ?? '', 'b')
      if (step === 'wait') service.nowMs += delayMs / 2
      for (const action of step === 'act' ? service.reconcile() : []) service.carryOut(action)
      if (service.files.replaceAll('-', '').length < names.length - parallelism) return false
    }
    service.deploy('b')
    names.forEach(() => service.wait())
    return service.files === 'bbbb'
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 300 }))
})

t.test('a restarted agent does not return to the container that it was stopping', async (t) => {
  const machine = new TestMachine()
  const update = { startsFirst: true, parallelism: 1, delayMs }
  for (const hash of ['a', 'b']) {
    machine.place('web@1.service', { hash, rules: { update } })
    machine.settle()
  }
  machine.nowMs += delayMs
  t.match(machine.reconcile(), [{ kind: 'remove' }])
  machine.restartAgent()
  t.match(machine.reconcile(), [{ kind: 'remove' }])
  t.match(machine.lastResult?.unitStates.values().toArray(), [{ active: 'active' }])
})

t.test(
  'the old containers keep running if an unread unit file is replaced by a newer one',
  async (t) => {
    const service = new Service(1)
    for (const name of names)
      service.placeWith(name, { kind: 'refused', load: 'not-found', message: '' })
    service.settle()
    t.equal(service.files, 'aaaa')
    service.deploy('c')
    t.equal(service.files, 'caaa')
  },
)

t.test('a unit bound to an instance keeps running until that instance is updated', async (t) => {
  const service = new Service(1)
  for (const name of names) {
    const rules = { bindsTo: [name], requires: [name], after: [name] }
    service.place(name.replace('web', 'announce'), { rules })
  }
  service.settle()
  const sidekicks = () => names.map((name) => service.idOf(name.replace('web', 'announce')))
  const before = sidekicks()
  service.deploy('b')
  t.equal(service.files, 'baaa')
  t.same(
    sidekicks().map((id, at) => id === before[at]),
    [false, true, true, true],
  )
})

t.test(
  'a task stays finished if it finishes while a restart for a secret is pending',
  async (t) => {
    for (const [rules, exitCode, active] of [
      [{ restart: 'no', restartsInTurn: true }, 0, 'inactive'],
      [{ restart: 'on-failure', restartsInTurn: true }, 0, 'inactive'],
      [{ restart: 'no', restartsInTurn: true }, 1, 'active'],
      [{ restart: 'always', restartsInTurn: true }, 0, 'active'],
      [{ restart: 'no', orderScope: 'cluster' }, 0, 'active'],
    ] as const) {
      const [machine, name] = [new TestMachine(), 'task@1.service']
      for (const hash of ['a', 'b', 'c']) {
        machine.place(name, { hash, rules })
        machine.settle()
      }
      machine.exit(machine.idOf(name), exitCode)
      machine.settle()
      const states = machine.lastResult?.unitStates.values().toArray()
      t.match(states, [{ active: new RegExp(`^${active}$`) }], JSON.stringify([rules, exitCode]))
    }
  },
)

t.test('a bound unit does not outlive the old container of a start-first update', async (t) => {
  const machine = new TestMachine()
  const rules = { update: { startsFirst: true, parallelism: 1, delayMs } }
  machine.place('sidecar.service', { rules: { bindsTo: ['web.service'] } })
  machine.place('web.service', { hash: 'a', rules })
  machine.settle()
  const before = machine.idOf('sidecar.service')
  machine.place('web.service', { hash: 'b', rules })
  machine.settle()
  t.not(machine.idOf('sidecar.service'), before)
})
