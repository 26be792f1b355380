/** Unit names, ranges and patterns mean the same in every command that accepts units. */
import t, { type Test } from 'tap'
import { commands } from '../../../src/tools/cli/commands.ts'
import { unitFile, ids, machine } from '../../node/api/fixture.ts'
import { memoryBlobs } from '../../node/workloads/jobs/memory-blobs.ts'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { makeTestCluster, pipedTerminal, simulateAgents, type TestCluster } from './fixture.ts'
import { commandName, readDefinition } from '../../../src/tools/cli/completion/definitions.ts'
import type { CommandModule } from 'yargs'
import { db, setUpShop, web } from './compose/shop.ts'
import { machineId } from '../../../src/base/ids.ts'
import { engineNameOf, nameWithHash } from '../../../src/core/reconcile/labels.ts'
import { generationOf, placements } from '../../../src/core/records/keyspace.ts'
import { readLocalRecord } from '../../../src/node/cluster-state/record-access.ts'

const takingUnits = (modules: readonly CommandModule[]): string[] =>
  modules.flatMap((command) => {
    const { positionals, subcommands } = readDefinition(command)
    const name = commandName(command)
    if (positionals.some((each) => /^units?$/.test(each.name))) return name
    return takingUnits(subcommands).map((verb) => `${name} ${verb}`)
  })

/** The names of all commands that accept units. `secret allow` stores patterns, and does not resolve them. */
const namesOfCommands = takingUnits(commands).filter((name) => name !== 'secret allow')

t.test('the list has every command that takes unit names', async (t) => {
  const expectedNames = [
    'cat',
    'destroy',
    'exec',
    'service history',
    'load',
    'logs',
    'unit plan',
    'service pull',
    'restart',
    'service rollback',
    'start',
    'status',
  ]
  t.same(namesOfCommands.toSorted(), [...expectedNames, 'stop', 'unload', 'why'].toSorted())
})

const all = ['web-1.service', 'web-2.service', 'web-3.service', 'other.service']
/** These commands leave the units as they are, so one cluster is enough for all their test cases. */
const readOnlyCommands = new Set([
  'cat',
  'exec',
  'service history',
  'logs',
  'unit plan',
  'status',
  'why',
])
const singleUnitCommands = new Set(['exec', 'service history', 'service pull', 'service rollback'])

async function clusterWithUnits(t: Test): Promise<TestCluster> {
  const cluster = await makeTestCluster(t, {
    logs: fixedLogs({ past: (unit) => linesOf([`output of ${unit}`]) }),
    unitExec: async function* () {
      yield { kind: 'exit', code: 0 }
    },
  })
  const { node, files, jangada } = cluster
  simulateAgents(t, node)
  for (const unit of all) files.set(unit, unitFile())
  await jangada(['start', ...all])
  // `rollback` needs an earlier revision.
  files.set('web-1.service', `[Unit]\nDescription=second revision\n${unitFile()}`)
  await jangada(['start', '--replace', 'web-1.service'])
  files.clear()
  return cluster
}

/** Runs the command `name` with `word` as its unit argument. Returns the result and the units named in the output. */
async function runCommandOn({ jangada }: TestCluster, name: string, word: string) {
  const rest = name === 'exec' ? ['--', 'true'] : []
  const result = await jangada([...name.split(' '), word, ...rest], { terminal: pipedTerminal('') })
  const text = `${result.out}${result.err}`
  const named = all.filter((unit) => text.includes(unit))
  return { ...result, named, text }
}

for (const name of namesOfCommands) {
  t.test(name, async (t) => {
    const first = await clusterWithUnits(t)
    const none = await runCommandOn(first, name, 'nothing-*')
    t.match(none, { code: 1, err: /no unit matches nothing-\*/ })
    const invalidRange = await runCommandOn(first, name, 'web-{1..')
    t.match(invalidRange, { code: 2, err: /expected one range of whole numbers/ })
    const several = ['web-1.service', 'web-2.service']
    for (const word of ['web-{1..2}', 'web-[12]', 'web-{1..2}.service', 'web-{1..1}*', 'web-1']) {
      const cluster = readOnlyCommands.has(name) ? first : await clusterWithUnits(t)
      const { code, named, text } = await runCommandOn(cluster, name, word)
      const isSingleUnit = word === 'web-1' || word === 'web-{1..1}*'
      if (singleUnitCommands.has(name)) {
        t.equal(code, isSingleUnit ? 0 : 2, `${word}: ${text}`)
        if (!isSingleUnit) t.same(named, several, 'the error lists the matching units')
      } else {
        t.equal(code, 0, `${word}: ${text}`)
        // Some commands print no name for a single unit.
        if (!isSingleUnit) t.same(named, several, `${word}: ${text}`)
      }
    }
  })
}

t.test('commands take the names that ps shows', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t, {
    logs: fixedLogs({ past: (unit) => linesOf([`output of ${unit}`]) }),
  })
  simulateAgents(t, node)
  files.set('shop-web@.service', unitFile())
  t.match(await jangada('start shop-web@.service shop-web@{1..2}'), { code: 0 })
  t.match((await jangada('ps shop-web')).out, /^shop-web-1 .*\nshop-web-2 /m)
  t.match((await jangada('logs shop-web-2')).out, 'output of shop-web@2.service')
  t.match((await jangada('logs shop-web')).out, /^shop-web-1 n\d \| output/m)
  t.match(await jangada('service history shop-web'), { code: 0 })
  t.match(await jangada('exec shop-web -- true'), { code: 2, err: /shop-web@1.*shop-web@2/ })
  t.match((await jangada('stop shop-web-1')).out, 'shop-web@1.service')
  t.match((await jangada('start shop-web-1')).out, 'shop-web@1.service launched')
  const events = async (name: string) => (await jangada(`events --unit ${name} --json`)).out
  t.match(await events('shop-web-2'), 'shop-web@2.service')
  t.match(await events('shop-web'), 'shop-web@2.service')
  t.match((await jangada('alert silence --unit shop-web --reason a')).out, 'unit=shop-web@.service')

  files.set('shop-web-1@.service', unitFile())
  await jangada('submit shop-web-1@.service')
  for (const command of ['logs', 'destroy'])
    t.match(await jangada(`${command} shop-web-1`), {
      code: 2,
      err: /shop-web-1@.service, shop-web@1.service/,
    })

  await jangada('destroy shop-web')
  files.set('shop-web-2.service', unitFile())
  await jangada('start shop-web-2.service')
  t.has(await jangada('destroy shop-web-2'), { code: 2 })
  await jangada('destroy shop-web-2.service')
  t.equal(
    (await jangada('units --fields=unit --no-legend')).out,
    'shop-web@1.service\nshop-web@2.service\n',
    'an ambiguous name and the name of a service destroy nothing',
  )
})

t.test('commands take a project, and a name from "docker ps"', async (t) => {
  const { node, write, compose, jangada } = await setUpShop(t)
  write(web, db)
  await compose('up')
  await compose('-p shop-admin up')
  const unitsOf = async (word: string) =>
    (await jangada(`status ${word} -n 0`)).out.match(/^shop\S+/gm)
  t.same(await unitsOf('shop'), ['shop-db-1', 'shop-web-1'])
  const placed = await readLocalRecord(node.store, placements, ids.n1, 'shop-db@1.service')
  const container = engineNameOf('shop-db@1.service', generationOf(placed!))
  t.same(await unitsOf(container), ['shop-db-1'])
  t.same(await unitsOf(`${nameWithHash(container, 'a'.repeat(40))}.starting`), ['shop-db-1'])
  t.equal((await jangada(`ps ${container} --fields name --no-legend`)).out, 'shop-db-1\n')
  t.match(await jangada('stop shop-db-1.backup'), { err: /shop-db-1.backup.service/ })
  t.match((await jangada('service autoscale show shop-db')).err, 'shop-db has no autoscaler')
  t.match((await jangada('cat shop-db')).out, 'Project=shop')

  await compose('-p shop-db up')
  t.match(await jangada('status shop-db'), {
    code: 2,
    err: /shop-db@.service, shop-db-db, shop-db-web/,
  })
  await node.ask('PUT', '/v1/units/shop.service', { file: unitFile() })
  t.match(await jangada('destroy shop'), { code: 2, err: /several meanings[^]*shop.service/ })
  t.match(await jangada('destroy shop.service'), { code: 0, out: /shop.service destroyed/ })
  await node.ask('PUT', '/v1/units/shop-web-1.service', { file: unitFile(), desired: 'launched' })
  await jangada('start shop-web-1.service')
  t.same(await unitsOf('shop'), ['shop-db-1', 'shop-web@1.service'], 'the short name is taken')
})

const fileWith = (rule: string): string => unitFile(undefined, `[X-Fleet]\n${rule}\n`)

t.test('a short id that matches several machines is refused', async (t) => {
  const blobs = { ...memoryBlobs(), exists: async () => true }
  const { node, files, jangada } = await makeTestCluster(t, { blobs })
  const short = ids.n2.slice(0, 8)
  const twin = machineId(short.padEnd(32, 'e'))
  files.set('old@.service', fileWith(`MachineID=${short}`))
  files.set('on@.service', fileWith('MachineID=%i'))
  t.match(await jangada('submit old@.service on@.service'), { code: 0 })
  files.clear()
  node.store.put(machine(twin, 'twin'))
  const refusal = { code: 1, err: new RegExp(`more than one machine[^]*${twin} \\(twin\\)`) }
  for (const key of ['MachineID', 'ExcludeMachineID']) {
    files.set('web.service', fileWith(`${key}=${short}`))
    t.match(await jangada('submit web.service'), refusal, key)
    t.match(await jangada('job start web.service --detach'), refusal, `${key} in a job`)
  }
  t.match(await jangada(`start on@${short} --no-block`), refusal)
  t.match(await jangada(`start on@${twin} old@1 --no-block`), { code: 0 })
  t.match(
    (await jangada('doctor')).out,
    new RegExp(`matches ${short} in the file of old@[^]*${twin} \\(twin\\)`),
    'a file from before the second machine is reported',
  )
})
