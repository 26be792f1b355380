/**
 * The cases of the rollout are the text files in `testdata`. A line that begins with `>` is a command of `world.ts`. The
 * lines below it are the writes and status changes that follow. To write those lines again, run this test with
 * `UPDATE_TESTDATA=1`, and read the difference.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { World } from './world.ts'

const directory = path.join(import.meta.dirname, 'testdata')

function replay(text: string): string {
  const world = new World()
  const input = text.split('\n').filter((line) => !line.startsWith('  '))
  const output = (line: string) => (line.startsWith('> ') ? world.run(line.slice(2)) : [])
  return input.flatMap((line) => [line, ...output(line).map((each) => `  ${each}`)]).join('\n')
}

for (const name of readdirSync(directory)) {
  t.test(name, async (t) => {
    const file = path.join(directory, name)
    const found = replay(readFileSync(file, 'utf8'))
    if (process.env['UPDATE_TESTDATA'] === '1') writeFileSync(file, found)
    t.equal(found, readFileSync(file, 'utf8'))
  })
}
