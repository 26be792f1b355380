import t from 'tap'
import { compose, joinLines } from './helpers.ts'
import { projectWith, type SchemaCase, schemaCases, schemaFiles } from './schema-cases.ts'

const plan = (text: string, spread: boolean) => compose(text, { files: schemaFiles, spread })

/** Everything of the plan that reaches the cluster, except the file's own text. */
const effectOf = (text: string, spread: boolean): string =>
  JSON.stringify(plan(text, spread).plan, (key, value: unknown) => {
    if (key === 'at' || key === 'composeText') return undefined
    return value instanceof Map ? [...(value as Map<unknown, unknown>)] : value
  })

/** The keys of Swarm are judged in a spread project, and the others on one machine. */
const isForSwarm = (path: string): boolean => /^(?:deploy|scale)\b/.test(path)

function outcomeOf({ path, text }: SchemaCase): string {
  const spread = isForSwarm(path)
  const { errors, warnings } = plan(text, spread)
  if (errors.length > 0)
    return errors.every((each) => / is not supported: \w/.test(each))
      ? 'isRefused'
      : joinLines(errors)
  if (warnings.some((each) => !each.includes('Swarm would restart'))) return 'warns'
  return effectOf(text, spread) === effectOf(projectWith(path), spread) ? 'isHarmless' : 'works'
}

t.test("each key of Compose's schema works, is harmless, warns, or is refused with advice", (t) => {
  const wrong = schemaCases.flatMap((each) => {
    const outcome = outcomeOf(each)
    return outcome === each.outcome ? [] : `${each.path} ${each.value}: ${outcome}`
  })
  t.same(wrong, [])
  t.end()
})

t.test('no key of the schema is called unknown, on one machine or spread', (t) => {
  const errors = schemaCases.flatMap(({ path, text }) => plan(text, !isForSwarm(path)).errors)
  t.notMatch(joinLines(errors), /no such key/)
  t.end()
})
