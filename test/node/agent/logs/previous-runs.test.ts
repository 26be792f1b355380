/** `jangada logs --previous`: the output of a unit before its last restart. */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../../support/random.ts'
import { PreviousRuns } from '../../../../src/node/agent/logs/previous-runs.ts'
import { systemClock } from '../../../../src/platform/clock.ts'
import { replaceFile } from '../../../../src/ports/files/disk.ts'
import { SimulatedDisk } from '../../../sim/ports/disk/disk.ts'
import { allLines, linesOf } from '../../../support/fixed-logs.ts'
import { silentLog } from '../../api/fixture.ts'
import { AgentFixture } from '../fixture.ts'

const makePreviousRuns = (
  disk: SimulatedDisk,
  output: (id: string) => readonly string[],
): PreviousRuns =>
  new PreviousRuns({
    containers: {
      async *logs(id) {
        for (const text of output(id)) yield linesOf([text])
      },
    },
    disk: disk.mount(),
    clock: systemClock(),
    log: silentLog,
  })

const textsOf = async (runs: PreviousRuns, unit: string): Promise<string[] | undefined> =>
  (await runs.read(unit))?.lines.map(({ text }) => text)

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
  const read = async () => {
    const run = await fixture.agent.runs.previousRunOf('web.service')
    return run && allLines(run.read({ follow: false }, new AbortController().signal))
  }
  const expected = [{ text: 'the disk is gone' }]
  t.match(await fixture.time.runUntilSettled(read(), 1000), expected)
  fixture.unplace('web.service')
  await fixture.until('it is gone', () => fixture.state('web.service') === undefined)
  t.match(await fixture.time.runUntilSettled(read(), 1000), expected, 'kept after the unit moved')
})

t.test('saved outputs are limited in size and number, and the newest are kept', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const long = 'x'.repeat(200_000)
  const runs = makePreviousRuns(disk, (id) => [id, long, long, `last words of ${id}`])
  for (let unit = 0; unit < 140; unit += 1) await runs.save(`u${unit}.service`, `c${unit}`, 1)
  t.equal(await textsOf(runs, 'u0.service'), undefined)
  const texts = await textsOf(runs, 'u139.service')
  t.same(texts, [`${'x'.repeat(65_535)}…`, 'last words of c139'])
  t.match(await runs.read('u139.service'), { containerId: 'c139', isTruncated: true })
  t.equal((await disk.mount().list('previous-runs')).length, 128)

  const next = makePreviousRuns(disk, (id) => (id === 'silent' ? [] : ['next']))
  await next.save('u139.service', 'silent', 1)
  t.same(await textsOf(next, 'u139.service'), texts, 'a run without output replaces nothing')
  t.ok(next.hadNoOutput('silent'))
  await next.save('u139.service', 'c', 1)
  t.same(await textsOf(next, 'u139.service'), ['next'])
})

t.test('a saved file that is damaged or has another format is ignored', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  await makePreviousRuns(disk, () => ['one']).save('web.service', 'c', 1)
  const [name] = await disk.mount().list('previous-runs')
  await replaceFile(disk.mount(), `previous-runs/${name}`, utf8('one\n'))
  t.equal(await makePreviousRuns(disk, () => []).read('web.service'), undefined)
})
