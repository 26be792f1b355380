/** Every metric is in use, and the documentation mentions only metrics that exist. */
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { metricHelp } from '../../src/ports/metrics.ts'

const root = path.join(import.meta.dirname, '..', '..')
const textsOf = (directory: string, ending: string): string =>
  readdirSync(path.join(root, directory), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith(ending) && name !== 'ports/metrics.ts')
    .map((name) => readFileSync(path.join(root, directory, name), 'utf8'))
    .join('\n')

const namesIn = (text: string, pattern: RegExp): string[] =>
  [...new Set([...text.matchAll(pattern)].map(([, name = '']) => name))].toSorted()

const names = Object.keys(metricHelp).toSorted()

t.test('src uses every metric', async (t) => {
  t.same(namesIn(textsOf('src', '.ts'), /(?:'|[ {] )(jangada_[a-z_]+)[':]/g), names)
})

t.test('the pages under docs name no other metric', async (t) => {
  const named = namesIn(textsOf('docs', '.md'), /`(jangada_[a-z_]+)`/g)
  t.same(
    named.filter((name) => !names.includes(name)),
    [],
  )
})
