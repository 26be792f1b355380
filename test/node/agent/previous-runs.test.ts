/** `jangada logs --previous`: the output of a unit before its last restart. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/bytes.ts'
import { lastLines, PreviousRuns } from '../../../src/node/agent/previous-runs.ts'
import { SeededRandom } from '../../../src/base/random.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { silentLog } from '../api/fixture.ts'
import { SimulatedDisk } from '../../sim/disk.ts'
import { AgentFixture } from './fixture.ts'

const make = (disk: SimulatedDisk, output: (id: string) => string): PreviousRuns =>
  new PreviousRuns({
    containers: {
      async *logs(id) {
        const bytes = utf8(output(id))
        for (let at = 0; at < bytes.length; at += 10_000) yield bytes.subarray(at, at + 10_000)
      },
    },
    disk: disk.mount(),
    clock: systemClock(),
    log: silentLog,
  })

const textOf = async (runs: PreviousRuns, unit: string): Promise<string | undefined> => {
  const output = await runs.read(unit)
  return output && fromUtf8(output)
}

t.test('the output of a crashed run is kept when its container is replaced', async (t) => {
  const fixture = new AgentFixture()
  const crash =
    "ExecStart=/usr/bin/docker run busybox:jangada sh -c 'echo the disk is gone; exit 3'"
  fixture.place('web.service', [crash, 'Restart=always', 'RestartSec=1'])
  fixture.agent.start()
  await fixture.until(
    'it was started again',
    () => (fixture.state('web.service')?.restarts ?? 0) > 0,
  )
  const read = async (): Promise<string> => {
    const parts: Uint8Array[] = []
    const options = { tail: 10, follow: false, previous: true }
    const output = fixture.agent.logs('web.service', options, new AbortController().signal)
    for await (const part of output) parts.push(part)
    return Buffer.concat(parts).toString()
  }
  t.equal(await fixture.time.runUntilSettled(read(), 1000), 'the disk is gone\n')
  fixture.unplace('web.service')
  await fixture.until('it is gone', () => fixture.state('web.service') === undefined)
  t.equal(
    await fixture.time.runUntilSettled(read(), 1000),
    'the disk is gone\n',
    'kept after the unit moved',
  )
})

t.test('saved outputs are limited in size and number, and the newest are kept', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const runs = make(disk, (id) => `${id}\n${'x'.repeat(300_000)}\nlast words of ${id}\n`)
  for (let unit = 0; unit < 140; unit += 1) await runs.save(`u${unit}.service`, `c${unit}`)
  t.equal(await textOf(runs, 'u0.service'), undefined)
  const output = (await textOf(runs, 'u139.service')) ?? ''
  t.equal(output.length, 131_072)
  t.match(output, /\nlast words of c139\n$/)
  t.equal((await disk.mount().list('previous-runs')).length, 128)

  const next = make(disk, (id) => (id === 'silent' ? '' : 'next\n'))
  await next.save('u139.service', 'silent')
  t.equal(await textOf(next, 'u139.service'), output, 'a run without output replaces nothing')
  await next.save('u139.service', 'c')
  t.equal(await textOf(next, 'u139.service'), 'next\n')
})

t.test('the last lines of an output are returned', async (t) => {
  const last = (text: string, count: number): string => fromUtf8(lastLines(utf8(text), count))
  t.equal(last('a\nb\nc\n', 2), 'b\nc\n')
  t.equal(last('a\nb\nc', 2), 'b\nc')
  t.equal(last('a\nb\n', 5), 'a\nb\n')
  t.equal(last('\na\n', 2), '\na\n')
  t.equal(last('a\n', 0), '')
  t.equal(last('', 3), '')
})
