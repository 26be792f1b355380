/**
 * Generates a cluster from a seed, with about twenty units for each machine and every kind of
 * placement rule.
 */
import { type MachineId, machineId, unitName } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import type { Needs } from '../../../src/base/units/resources.ts'
import type {
  SchedulerMachine,
  SchedulerUnit,
  Snapshot,
} from '../../../src/core/placement/types.ts'
import {
  defaultPlacementRules,
  type PlacementRules,
} from '../../../src/base/units/placement-rules.ts'

export const unitsPerMachine = 20
const gib = 2 ** 30
const mib = 2 ** 20
const machinesPerRack = 40
const zones = ['a', 'b', 'c', 'd', 'e']
const globalUnits = 4

export function makeCluster(units: number, seed: number): Snapshot {
  const random = new SeededRandom(seed)
  const machines = makeMachines(Math.max(3, Math.round(units / unitsPerMachine)), random)
  return { machines, units: new Units(units, machines, random).make(), placements: [] }
}

function makeMachines(count: number, random: SeededRandom): SchedulerMachine[] {
  const randomHex = (): string => random.uint32().toString(16).padStart(8, '0')
  return Array.from({ length: count }, (_, n) => {
    const isLarge = random.chance(0.2)
    return {
      id: machineId(randomHex() + randomHex() + randomHex() + n.toString(16).padStart(8, '0')),
      metadata: {
        zone: zones[Math.floor((n * zones.length) / count)] as string,
        rack: `r${Math.floor(n / machinesPerRack)}`,
        disk: random.chance(0.4) ? 'ssd' : 'hdd',
        ...(random.chance(0.1) && { gpu: 'yes' }),
      },
      status: 'ready',
      drain: 'none',
      architecture: 'amd64',
      capacity: { memoryBytes: (isLarge ? 128 : 48) * gib, nanoCpus: (isLarge ? 64 : 24) * 1e9 },
    }
  })
}

/** The share of each kind of application, in percent. */
const shares = {
  plain: 42,
  metadata: 12,
  conflicts: 8,
  spread: 8,
  machineOf: 7,
  prefer: 6,
  priority: 6,
  pack: 4,
  ports: 4,
  replaces: 2,
  pinned: 1,
} as const
type Kind = keyof typeof shares
const kinds = Object.entries(shares).flatMap(([kind, share]) =>
  Array.from({ length: share }, () => kind as Kind),
)

class Units {
  readonly #count: number
  readonly #machines: readonly SchedulerMachine[]
  readonly #random: SeededRandom
  readonly #units: SchedulerUnit[] = []
  #app = 0

  constructor(count: number, machines: readonly SchedulerMachine[], random: SeededRandom) {
    this.#count = count
    this.#machines = machines
    this.#random = random
  }

  make(): SchedulerUnit[] {
    for (let n = 0; n < globalUnits; n += 1) {
      const rules = n === 0 ? {} : { metadata: { zone: [zones[n] as string, 'a'] } }
      this.#add(`everywhere-${n}.service`, { global: true, ...rules }, { memoryBytes: 64 * mib })
    }
    while (this.#units.length < this.#count) {
      this.#app += 1
      this.#addApp(this.#random.pick(kinds))
    }
    return this.#random.shuffle(this.#units.slice(0, this.#count))
  }

  #addApp(kind: Kind): void {
    const random = this.#random
    const name = `${kind.toLowerCase()}-${this.#app}`
    const instances = random.integer(1, 40)
    const addInstances = (
      rules: (n: number) => Partial<PlacementRules>,
      needs: Partial<Needs> = {},
    ) => {
      const sameNeeds = { ...this.#needs(), ...needs }
      for (let n = 1; n <= instances; n += 1) this.#add(`${name}@${n}.service`, rules(n), sameNeeds)
    }
    switch (kind) {
      case 'plain':
        return addInstances(() => ({}))
      case 'metadata':
        return addInstances(() => ({ metadata: this.#metadata() }))
      case 'conflicts':
        return addInstances(() => ({ conflicts: [`${name}@*.service`] }))
      case 'spread':
        return addInstances(() => ({ spread: [random.pick(['rack', 'zone'])] }))
      case 'machineOf':
        addInstances(() => ({}))
        for (let n = 1; n <= instances; n += 1) {
          const rules = { machineOf: [`${name}@${n}.service`] }
          this.#add(`${name}-beside@${n}.service`, rules, { memoryBytes: 64 * mib })
        }
        return
      case 'prefer':
        return addInstances(() => ({ prefer: [{ key: 'disk', value: 'ssd', weight: 50 }] }))
      case 'priority':
        return addInstances(() => ({ priority: random.integer(0, 100) }))
      case 'pack':
        return addInstances(() => ({ strategy: 'pack' }))
      case 'ports': {
        const port = `${random.integer(8000, 8999)}/tcp`
        return addInstances(() => ({}), { ports: [{ port, ip: '' }] })
      }
      case 'replaces':
        this.#add(`${name}-old.service`, {}, this.#needs())
        return this.#add(`${name}-new.service`, { replaces: [`${name}-old*`] }, this.#needs())
      case 'pinned': {
        const machine: MachineId = random.pick(this.#machines).id
        return this.#add(`${name}.service`, { machineId: machine }, this.#needs())
      }
    }
  }

  /** Returns label requirements. A few of them match no machine. */
  #metadata(): Record<string, readonly string[]> {
    const random = this.#random
    if (random.chance(0.01)) return { disk: ['tape'] }
    if (random.chance(0.3)) return { gpu: ['yes'] }
    return { zone: [random.pick(zones), random.pick(zones)], disk: ['ssd'] }
  }

  #needs(): Partial<Needs> {
    const memoryBytes = this.#random.pick([0, 128, 256, 512, 1024, 4096]) * mib
    return { memoryBytes, nanoCpus: this.#random.pick([0, 1e8, 5e8, 1e9]) }
  }

  #add(name: string, rules: Partial<PlacementRules>, needs: Partial<Needs>): void {
    this.#units.push({
      name: unitName(name),
      wanted: true,
      rules: { ...defaultPlacementRules, ...rules },
      needs: { memoryBytes: 0, nanoCpus: 0, ports: [], ...needs },
    })
  }
}
