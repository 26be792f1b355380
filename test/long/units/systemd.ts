/**
 * `npm run test:long -- systemd [--seed N] [--count N]` generates unit files and environment files, and
 * compares how Debian's systemd and Jangada interpret them. It fails if Jangada accepts a unit and interprets
 * it differently.
 */
import { parseArgs } from 'node:util'
import { systemdVersion } from '../../support/systemd.ts'
import { compareMany } from '../../systemd/compare.ts'
import type { Outcome } from '../../systemd/compare.ts'
import { compareRestarts } from '../../systemd/restarts.ts'

const shownMax = 20
const reasonsMax = 15

const { values } = parseArgs({
  options: { seed: { type: 'string', default: '1' }, count: { type: 'string', default: '2000' } },
})
const say = (text: string): void => void process.stdout.write(`${text}\n`)

say(`systemd ${await systemdVersion()}, seed ${values.seed}`)
const all = await compareMany(Number(values.seed), Number(values.count))
const outcomes = all.map(({ outcome }) => outcome)
const outcomesOf = <K extends Outcome['kind']>(kind: K): Extract<Outcome, { kind: K }>[] =>
  outcomes.filter((outcome): outcome is Extract<Outcome, { kind: K }> => outcome.kind === kind)

const reasons = new Map<string, number>()
for (const { reason } of outcomesOf('refused')) {
  const general = reason.replace(/^.*: /s, '').slice(0, 80)
  reasons.set(general, (reasons.get(general) ?? 0) + 1)
}
for (const { text, theirs, ours } of outcomesOf('different').slice(0, shownMax)) {
  say(`\n${text}systemd: ${JSON.stringify(theirs)}\njangada: ${JSON.stringify(ours)}`)
}
say('\nrefused, most frequent reasons:')
const frequent = [...reasons].toSorted(([, a], [, b]) => b - a).slice(0, reasonsMax)
for (const [reason, count] of frequent) say(`${String(count).padStart(6)}  ${reason}`)
const different = outcomesOf('different').length
say(
  `\n${all.length} units: ${outcomesOf('same').length} the same, ${outcomesOf('refused').length} refused, ${different} different`,
)
const restarts = await compareRestarts()
const differentRestarts = restarts.filter(
  ({ ours, theirs }) => JSON.stringify(ours) !== JSON.stringify(theirs),
)
for (const exit of differentRestarts) say(JSON.stringify(exit))
say(
  `${restarts.length} container exits: ${differentRestarts.length} with a different restart decision`,
)
process.exitCode = different + differentRestarts.length === 0 ? 0 : 1
