/**
 * Bug: the parser uses the character U+E000 as a placeholder for values that are not known yet. A unit file that
 * contained this character was accepted, and each start failed with `invariant broken`.
 */
import t from 'tap'
import { privilegedSettings } from '../../src/core/units/privileged-settings.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { expandContainer, refusals } from '../core/units/helpers.ts'

const lines = ['-e A=\uE000 busybox true', 'busybox \uE000', '-v \uE000:/data busybox true']

for (const line of lines) {
  t.test(`U+E000 is refused in: docker run ${line.replace('\uE000', '<U+E000>')}`, async (t) => {
    const file = `[Service]\nExecStart=/usr/bin/docker run ${line}`
    t.match(refusals(file), ['2: ExecStart=: the characters U+E000'])
    // A new submission is refused, but a stored unit, such as the row of a job, must still parse.
    const stored = parseContainerUnit('web.service', file)
    if (!stored.ok) throw new Error('the parser refused a stored unit')
    t.match(expandContainer(stored.spec), { kind: 'problem', problems: [{ reason: /U\+E000/ }] })
    t.match(privilegedSettings(stored), [{ effect: /cannot be checked/ }])
  })
}
