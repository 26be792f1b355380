/** The output of a host unit ended without an error if journalctl had failed or was killed. */
import { execFileSync } from 'node:child_process'
import t from 'tap'
import { readJournal } from '../../../src/platform/host-units/journal.ts'
import { allLines } from '../../support/fixed-logs.ts'

const { signal } = new AbortController()
const read = (follow: boolean) => allLines(readJournal('absent.service', { follow }, signal))

await t.test('a unit without output is no failure', async (t) => t.same(await read(false), []))

await t.test('the end of journalctl is one', async (t) => {
  const lines = read(true)
  execFileSync('pkill', ['-KILL', '--parent', String(process.pid), 'journalctl'])
  await t.rejects(lines, { code: 'JGD_COMMAND_FAILED' })
})
