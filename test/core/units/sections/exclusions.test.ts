import t from 'tap'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'

function parseExclusionsOrErrors(rules: string, name = 'web.service'): unknown {
  const parsed = parseContainerUnit(
    name,
    `[Service]\nExecStart=docker run busybox\n[X-Fleet]\n${rules}`,
  )
  if (!parsed.ok) return parsed.problems.map(({ line, reason }) => `${line}: ${reason}`).join('\n')
  const { excludedMachineIds, excludedMetadata } = parsed.spec.placement
  return [...excludedMachineIds, ...excludedMetadata]
}

t.test('repeated Exclude… lines accumulate', async (t) => {
  t.same(parseExclusionsOrErrors('ExcludeMetadata="zone=a" "room=b 1"\nExcludeMetadata=zone=c'), [
    { key: 'zone', value: 'a' },
    { key: 'room', value: 'b 1' },
    { key: 'zone', value: 'c' },
  ])
  t.same(parseExclusionsOrErrors('ExcludeMachineID=%i', 'web@0123abcd.service'), ['0123abcd'])
  t.same(parseExclusionsOrErrors('ExcludeMachineID=%i', 'web@.service'), ['%i'])
})

t.test('a value that could never match a machine is refused', async (t) => {
  t.match(
    parseExclusionsOrErrors('ExcludeMachineID=n1'),
    /^4: ExcludeMachineID=n1: expected 32 lower-case hex/,
  )
  for (const label of ['zone', 'zone=', '=a', 'zone=a=b'])
    t.equal(
      parseExclusionsOrErrors(`ExcludeMetadata=${label}`),
      `4: ExcludeMetadata=${label}: expected key=value`,
    )
  t.match(parseExclusionsOrErrors('ExcludeMetadata=a=b\n'.repeat(257)), /at most 256 values/)
})
