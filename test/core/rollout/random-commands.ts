/** Random stories for `world.ts`. */
import { fc } from '../../support/fast-check.ts'
import type { World } from './world.ts'

export const files = [
  'file v1 parallelism=1 secret',
  'file v2 parallelism=3 default-times rollback secret',
  'file v3 parallelism=2 start-first network=a group=a',
  'file v4 parallelism=4 after=db:healthy network=b',
  'file v5 after=db:completed secret',
  'file v6 parallelism=2 after=web@1:started',
  'file v7 parallelism=2 after=agent:started',
  'file g1 parallelism=1 global secret',
  'file g2 parallelism=2 global default-times after=db:started',
]

const oneOf = (words: string) => fc.constantFrom(...words.split(' '))
const line = (...parts: (string | fc.Arbitrary<string>)[]) =>
  fc
    .tuple(...parts.map((each) => (typeof each === 'string' ? fc.constant(each) : each)))
    .map((all) => all.join(''))

const number = oneOf('1 1 2 2 3 3 4 5 6 11 14')
const service = oneOf('web web db')
const replica = line(service, '@', number)
const count = oneOf('1 3 11 11 14 14')
const report = oneOf('ready ready ready unchecked recovered crash fail disk-error exit gone')
const often = (weight: number, arbitrary: fc.Arbitrary<string>) => ({ weight, arbitrary })

export const commands = fc.array(
  fc.oneof(
    often(3, line('deploy web=', oneOf('v1 v2 v3 v4 v5 v6 v7'), '*', count)),
    line('deploy web=', oneOf('v1 v2'), ' canary=2'),
    line('deploy db=', oneOf('v1 v2 v3'), '*', count),
    line('deploy agent=', oneOf('g1 g2')),
    often(10, line(report, ' ', replica)),
    often(2, line(report, ' agent/m', oneOf('1 2 3'))),
    often(4, line(oneOf('ready ready ready exit gone'), ' ', oneOf('web web db agent'))),
    often(8, line('wait ', oneOf('1 2 5'))),
    often(2, line(oneOf('start restart stop remove'), ' ', service)),
    line(oneOf('unit-stop unit-start'), ' ', replica),
    often(2, line(oneOf('lose off back back'), ' m', number)),
    oneOf('secret elect'),
  ),
  { minLength: 60, maxLength: 80 },
)

export const opening = [
  ...files,
  'deploy web=v1*14 db=v1*11 agent=g1',
  'ready web db agent',
  'wait 5',
]

/** A client cannot ask for a change of something that does not exist. */
export function isPossible(world: World, command: string): boolean {
  const [verb = '', name] = command.split(' ')
  if (verb.startsWith('unit-')) return world.has(`${name}.service`)
  return !['start', 'restart', 'stop', 'remove'].includes(verb) || world.has(`${name}@.service`)
}
