/** Measures a step of a rollout in which one replica has changed. */
import { World } from '../../core/rollout/world.ts'
import { median } from '../figures.ts'

const changes = 100

/** The median for each number of replicas, in microseconds. The services take turns, so that V8 favours none. */
export function stepMicroseconds(sizes: readonly number[]): number[] {
  const worlds = sizes.map((replicas) => ({ world: updating(replicas), samples: [] as number[] }))
  for (let replica = 1; replica <= changes; replica += 1) {
    for (const { world, samples } of worlds) {
      samples.push(timeFirstStep(world, `ready web@${replica}`))
      world.run('wait 5')
    }
  }
  return worlds.map(({ samples }) => median(samples))
}

function updating(replicas: number): World {
  const world = new World()
  world.run('file v1 parallelism=1')
  world.run('file v2 parallelism=1')
  world.run(`deploy web=v1*${replicas}`)
  world.run('ready web')
  world.run('wait 5')
  world.run('deploy web=v2')
  return world
}

function timeFirstStep(world: World, command: string): number {
  const { takeStep } = world
  let microseconds = NaN
  world.takeStep = (parts) => {
    world.takeStep = takeStep
    const startMs = performance.now()
    const step = takeStep(parts)
    microseconds = 1000 * (performance.now() - startMs)
    return step
  }
  world.run(command)
  return microseconds
}
