import assert from 'node:assert/strict'
import t from 'tap'
import { fc } from '../../support/fast-check.ts'
import { commands, isPossible, opening } from './random-commands.ts'
import { World } from './world.ts'

const decisionsOf = (world: World) =>
  world.steps.splice(0).map(({ visited: _visited, ...step }) => step)

t.test('a step that visits only some units decides like one that visits all', async (t) => {
  const property = fc.property(commands, (story) => {
    const world = new World()
    const full = new World()
    full.visitsAll = true
    for (const command of [...opening, ...story]) {
      if (!isPossible(world, command)) continue
      world.run(command)
      full.run(command)
      assert.deepEqual(decisionsOf(world), decisionsOf(full))
    }
  })
  await fc.assert(property, { numRuns: 12, endOnFailure: true })
  t.pass()
})

function readyWorld(replicas: number): World {
  const world = new World()
  world.run('file v1 parallelism=2')
  world.run('file v2 parallelism=2')
  world.run('file v3 parallelism=2 after=db:healthy')
  world.run(`deploy web=v1*${replicas} db=v1*${replicas}`)
  world.run('ready web db')
  world.run('wait 5')
  return world
}

function visitsOf(world: World, story: readonly string[]): number {
  world.steps.length = 0
  for (const command of story) world.run(command)
  return world.steps.flatMap(({ visited }) => visited).length
}

/** Counts how often the story reads the row of a replica that exists before it, for example in a query. */
function readsOf(world: World, story: readonly string[]): number {
  let reads = 0
  for (const { replicas, set } of ['web@.service', 'db@.service'].map((each) =>
    world.memoryOf(each),
  )) {
    for (const row of [...replicas.all, ...set.replicas.all, ...set.units.all]) {
      for (const [field, value] of Object.entries(row)) {
        const get = (): unknown => {
          reads += 1
          return value
        }
        Object.defineProperty(row, field, { get })
      }
    }
  }
  for (const command of story) world.run(command)
  return reads
}

const failure = (at: number) => [`fail web@${at}`, 'wait 1', `ready web@${at}`, 'wait 1']
const turn = (service: string, at: number) => [`ready ${service}@${at}`, 'wait 5']

t.test('one change costs about the same among ten times as many replicas', async (t) => {
  const [small, large] = [30, 300].map((replicas) => {
    const world = readyWorld(replicas)
    const visits = [visitsOf(world, failure(7))]
    const reads = [readsOf(world, failure(8))]
    world.run('deploy db=v2 web=v3')
    visits.push(visitsOf(world, turn('db', 1)))
    reads.push(readsOf(world, turn('db', 2)))
    return { visits, reads }
  })
  t.same(large!.visits, small!.visits)
  for (const [at, reads] of large!.reads.entries())
    t.ok(reads <= 2 * small!.reads[at]!, `${reads} reads against ${small!.reads[at]}`)
})

t.test('an update visits each unit six times', async (t) => {
  const world = readyWorld(40)
  const turns = Array.from({ length: 40 }, (_, at) => turn('web', at + 1))
  const visits = visitsOf(world, ['deploy web=v2', ...turns.flat()])
  t.has(world.steps.at(-2)?.status, { service: 'web@.service', phase: 'ready', stable: 'v2' })
  t.ok(visits <= 6 * 40, `${visits} visits`)
})
