/**
 * All other tests of the source run on a Node with full ICU data, so they cannot notice that the binary lacks an item.
 * These tests evaluate the same expressions in the pinned Node and in a copy with trimmed data.
 */
import { execFile, spawnSync } from 'node:child_process'
import { copyFileSync, globSync, readFileSync, statSync } from 'node:fs'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import t from 'tap'

const root = path.join(import.meta.dirname, '../..')
const load = (name: string) => import(pathToFileURL(path.join(root, 'scripts/lib', name)).href)
type Trim = (file: string) => void
const { trimIcuData } = (await load('icu-data.mjs')) as { readonly trimIcuData: Trim }
const { removeUnwindIndex } = (await load('unwind-index.mjs')) as {
  readonly removeUnwindIndex: Trim
}

const directory = t.testdir({ 'without-icu': 'not an executable' })
const trimmedNode = path.join(directory, 'node')
copyFileSync(process.execPath, trimmedNode)
trimIcuData(trimmedNode)
removeUnwindIndex(trimmedNode)

/** Returns the value of each expression. Rejects if an expression throws, or if V8 aborts the process. */
async function evaluate(node: string, expressions: readonly string[], env = {}): Promise<unknown> {
  const entries = expressions.map((each) => `${JSON.stringify(each)}: ${each}`)
  const script = `const date = new Date('2027-07-04T00:05:06Z'); JSON.stringify({${entries.join()}})`
  return JSON.parse((await promisify(execFile)(node, ['-p', script], { env })).stdout)
}

const inBothNodes = (expressions: readonly string[], env = {}): Promise<[unknown, unknown]> =>
  Promise.all([
    evaluate(trimmedNode, expressions, env),
    evaluate(process.execPath, expressions, env),
  ])

/** The locales that the source passes to ICU, such as `sv-SE`. */
const localesOfSource = new Set(
  globSync(path.join(root, 'src/**/*.ts')).flatMap((file) => {
    const call = /(?:Intl\.\w+|toLocale\w+|localeCompare)\([^)]*?'([a-z]{2,3}(?:-\w+)*)'/g
    return [...readFileSync(file, 'utf8').matchAll(call)].map((match) => match[1])
  }),
)

const sampleText = `'Añb ẞıİ ﬁ 👩‍👩‍👧 🇧🇷. ภาษาไทยง่าย 中文分词 日本語のテキスト ភាសាខ្មែរ ພາສາລາວ မြန်မာ 한국어'`
const segments = (locale: string, granularity: string): string =>
  `[...new Intl.Segmenter(${locale}, { granularity: '${granularity}' }).segment(${sampleText})].map((each) => each.segment)`

/** The results of these expressions do not depend on the language of the user. */
const sameInEveryLanguage = [
  ...[...localesOfSource].flatMap((locale) => [
    `date.toLocaleString('${locale}', { timeZone: 'America/Sao_Paulo' })`,
    `date.toLocaleString('${locale}', { dateStyle: 'full', timeStyle: 'full' })`,
    `(-1234567.891).toLocaleString('${locale}')`,
    `['n10', 'N2', 'n2', 'ä', 'z', '中', '-'].sort((a, b) => a.localeCompare(b, '${locale}', { numeric: true }))`,
  ]),
  `[date.getHours(), date.getTimezoneOffset(), new Intl.DateTimeFormat().resolvedOptions().timeZone]`,
  `['NFC', 'NFD', 'NFKC', 'NFKD'].map((form) => ${sampleText}.normalize(form))`,
  `[${sampleText}.toUpperCase(), ${sampleText}.toLowerCase(), ${sampleText}.toLocaleUpperCase()]`,
  ...[
    'L',
    'Mn',
    'Cc',
    'ID_Start',
    'Script=Han',
    'Emoji',
    'RGI_Emoji',
    'Changes_When_NFKC_Casefolded',
  ].map((property) => `${sampleText}.match(/\\p{${property}}/giv)`),
  ...['utf-8', 'utf-16le', 'utf-16be', 'latin1'].map(
    (name) =>
      `new TextDecoder('${name}', { fatal: true }).decode(Uint8Array.of(0xc3, 0xa4), { stream: true })`,
  ),
  `buffer.transcode(Buffer.from('ä'), 'utf8', 'latin1')`,
  `[new URL('http://Bücher.例え.テスト').host, url.domainToUnicode('xn--bcher-kva.example')]`,
  `util.inspect(Array(30).fill('中文👩'))`,
  segments(`'en'`, 'grapheme'),
  segments(`'en'`, 'sentence'),
]

/** These fall back to ICU's root locale, or find no words in Asian text. They must not abort the process. */
const dependentOnLanguage = [
  `[date.toString(), date.toLocaleString(), (1234.5).toLocaleString(), 'a'.localeCompare('ä')]`,
  `date.toLocaleString(undefined, { dateStyle: 'full', timeStyle: 'full' })`,
  `(1).toLocaleString(undefined, { style: 'currency', currency: 'EUR', currencyDisplay: 'name' })`,
  `(1).toLocaleString(undefined, { style: 'unit', unit: 'megabyte' })`,
  `[new Intl.ListFormat().format(['a', 'b']), new Intl.PluralRules().select(2)]`,
  `new Intl.RelativeTimeFormat().format(-1, 'day')`,
  `new Intl.DisplayNames(undefined, { type: 'region' }).of('BR')`,
  ...['grapheme', 'word', 'sentence'].map((granularity) => segments('undefined', granularity)),
]

t.test('the trimmed Node has the same size, and no German', async (t) => {
  t.equal(statSync(trimmedNode).size, statSync(process.execPath).size)
  t.notSame(...(await inBothNodes([`date.toLocaleString('de', { month: 'long' })`])))
})

t.test('every time zone has the same name and the same local time', async (t) => {
  const aliases = [
    'UTC',
    'Etc/GMT+5',
    'US/Pacific',
    'Asia/Kolkata',
    'Europe/Kyiv',
    'EST5EDT',
    'cet',
  ]
  const zones = `[...Intl.supportedValuesOf('timeZone'), ...${JSON.stringify(aliases)}]`
  const expression = `${zones}.map((timeZone) => {
    const format = new Intl.DateTimeFormat('en-US', { timeZone, dateStyle: 'short', timeStyle: 'medium' })
    return [format.resolvedOptions().timeZone, format.format(date), format.format(new Date('2027-01-04'))].join()
  })`
  t.strictSame(...(await inBothNodes([expression])))
})

t.test('the search of the source finds its locales', async (t) => {
  t.ok(localesOfSource.has('en') && localesOfSource.has('en-US'))
})

for (const [language, TZ] of [
  ['C', 'UTC'],
  ['en_GB.UTF-8', 'Europe/London'],
  ['de_DE.UTF-8', 'Europe/Berlin'],
  ['tr_TR.UTF-8', 'Turkey'],
  ['ja_JP.UTF-8', 'Asia/Tokyo'],
  ['zh_CN', 'PRC'],
  ['th_TH', 'Asia/Bangkok'],
  ['ar_EG', 'Africa/Cairo'],
  ['fa_IR', 'Asia/Tehran'],
]) {
  t.test(`text and times are the same with LANG=${language} and TZ=${TZ}`, async (t) => {
    const env = { LANG: language, LC_ALL: language, TZ }
    t.strictSame(...(await inBothNodes(sameInEveryLanguage, env)))
    await t.resolves(evaluate(trimmedNode, dependentOnLanguage, env), 'no other API fails')
  })
}

t.test('the build fails if it does not find the ICU data', async (t) => {
  t.throws(() => trimIcuData(path.join(directory, 'without-icu')), /expected exactly one package/)
})

/** The names in the native stack that `node` prints when it aborts. */
function nativeStackOf(node: string): string[] {
  const script = 'ulimit -c 0; exec "$0" --eval "process.abort()"'
  const { stderr } = spawnSync('sh', ['-c', script, node], { encoding: 'utf8' })
  return Array.from(stderr.matchAll(/^ *\d+: 0x[0-9a-f]+ (.*)\[/gm), ([, name = '']) => name)
}

t.test('without the index of the unwinder, a crash prints the same native stack', async (t) => {
  const expected = nativeStackOf(process.execPath)
  t.ok(expected.length > 0)
  t.same(nativeStackOf(trimmedNode), expected)
  t.throws(() => removeUnwindIndex(trimmedNode), 'an index of another form fails the build')
})
