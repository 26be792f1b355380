/**
 * Prints the measured memory of two signals. Each was combined with a thousand others: `dropped` has dropped the
 * results, and `waiting` still listens to them. `year.sim.test.ts` runs it.
 */
import { measureMemory } from './memory.ts'

const dropped = new AbortController().signal
const waiting = new AbortController().signal
for (let number = 0; number < 1000; number += 1) {
  AbortSignal.any([dropped])
  AbortSignal.any([waiting]).addEventListener('abort', () => undefined)
}
const measured = await measureMemory(new Map(Object.entries({ dropped, waiting })))
const bytesOf = (name: string): number => measured.get(name)!.get('root')!
process.stdout.write(JSON.stringify({ dropped: bytesOf('dropped'), waiting: bytesOf('waiting') }))
