/** `Fencing=` and `FencingGrace=`: what a unit does when its machine is partitioned. */
import t from 'tap'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'

const fileWithRules = (...lines: readonly string[]): string =>
  ['[Service]', 'ExecStart=/usr/bin/docker run busybox', '[X-Fleet]', ...lines].join('\n')
const read = (...lines: readonly string[]) => {
  const parsed = parseContainerUnit('db.service', fileWithRules(...lines))
  if (!parsed.ok) return parsed.problems.map(({ reason }) => reason)
  const { fencing, fencingGraceMs } = parsed.spec.placement
  return { fencing, fencingGraceMs }
}

t.test('Fencing= defaults to keep, and its last value applies', (t) => {
  t.same(read(), { fencing: 'keep', fencingGraceMs: 0 })
  t.same(read('Fencing=stop'), { fencing: 'stop', fencingGraceMs: 0 })
  t.same(read('Fencing=stop', 'FencingGrace=1min'), { fencing: 'stop', fencingGraceMs: 60_000 })
  t.same(read('Fencing=stop', 'Fencing=keep'), { fencing: 'keep', fencingGraceMs: 0 })
  t.end()
})

t.test('contradictory or unreadable fencing settings are refused', (t) => {
  t.match(read('Fencing=kill'), [/expected keep or stop/])
  t.match(read('Fencing=stop', 'FencingGrace=61s'), [/at most 60 s/])
  t.match(read('Fencing=stop', 'FencingGrace=soon'), [/at most 60 s/])
  t.match(read('Fencing=stop', 'Global=true'), [/cannot be used with Global/])
  t.match(read('Global="true"', 'Fencing=stop'), [/cannot be used with Global/])
  t.same(read('Global=true', 'Global=', 'Fencing=stop'), { fencing: 'stop', fencingGraceMs: 0 })
  t.end()
})

t.test('FencingTimeout= names the time until the stop', async (t) => {
  t.match(read('Fencing=stop', 'FencingTimeout=1s'), [/from 2s to 1h/])
  t.match(read('Fencing=stop', 'FencingTimeout=2h'), [/from 2s to 1h/])
})
