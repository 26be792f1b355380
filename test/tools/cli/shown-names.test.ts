/** Every command accepts every name that any output shows. The commands come from their definitions. */
import t, { type Test } from 'tap'
import type { CommandModule } from 'yargs'
import { JangadaError } from '../../../src/base/errors.ts'
import { putEvent } from '../../../src/node/cluster-state/events.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { commands } from '../../../src/tools/cli/commands.ts'
import {
  commandName,
  readDefinition,
  valueKinds,
} from '../../../src/tools/cli/completion/definitions.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import type { ValueKind } from '../../../src/tools/cli/options.ts'
import { ids, putUnitState, unitFile } from '../../node/api/fixture.ts'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { db, setUpShop } from './compose/shop.ts'
import { pipedTerminal } from './fixture.ts'

/** The start of a command line for each argument of this kind, such as `logs` or `cluster events --unit`. */
function linesTaking(kind: ValueKind, modules: readonly CommandModule[] = commands): string[] {
  return modules
    .filter(({ describe }) => describe !== false)
    .flatMap((command) => {
      const { positionals, options, subcommands } = readDefinition(command)
      const name = commandName(command)
      const flags = options.filter(
        (each) => each.type !== 'boolean' && valueKinds(each).includes(kind),
      )
      return [
        ...positionals.filter((each) => valueKinds(each).includes(kind)).map(() => name),
        ...flags.map((flag) => `${name} --${flag.name}`),
        ...linesTaking(kind, subcommands).map((rest) => `${name} ${rest}`),
      ]
    })
}

const oneOff = `shop-db-run-${(1.8e12).toString(36)}`

async function setUp(t: Test) {
  const logs = fixedLogs({ past: () => linesOf(['up']) })
  const shop = await setUpShop(t, undefined, { logs })
  shop.write(db, 'web: {image: "web:1", scale: 2}')
  await shop.compose('up')
  await shop.compose('run -d db', { wallMs: () => 1.8e12 })
  await shop.compose('run -d --name once db')
  await shop.jangada('secret set key', { terminal: pipedTerminal('value') })
  await shop.node.ask('PUT', '/v1/units/hello@.service', { file: unitFile() })
  await shop.jangada('start hello@1')
  const report = (unit: string): void => {
    const event = {
      kind: 'unit.launched',
      severity: 'info',
      message: `${unit} is up`,
      unit,
    } as const
    shop.node.store.put(putEvent(shop.node.context, event))
  }
  return { ...shop, report }
}

/** Records what a command asks for. A change ends the command, so that all commands see the same cluster. */
function recorder(t: Test) {
  const requests: string[] = []
  const openNode: CliEnvironment['openNode'] = (target) => ({
    request: async (sent) => {
      const body = sent.body?.kind === 'json' ? JSON.stringify(sent.body.value) : ''
      requests.push(`${decodeURIComponent(sent.path)} ${body}`)
      if (sent.method !== 'GET') throw new JangadaError('JGD_FORBIDDEN', 'nothing changes here')
      return openHttpClient(target).request(sent)
    },
  })
  const absolutePath = (file: string): string => `${t.testdirName}/${file}`
  return { requests, environment: { openNode, absolutePath, terminal: pipedTerminal('value') } }
}

/** The commands that need more than a name. */
const wholeLines: Readonly<Record<string, string>> = {
  exec: 'exec NAME -- true',
  'alert silence add --unit': 'alert silence add --unit NAME --reason test',
  'service autoscale set': 'service autoscale set NAME --max 3 --cpu 0.5',
  'job schedule add': 'job schedule add NAME --cron @daily',
  'secret allow': 'secret allow key NAME',
  'secret set --units': 'secret set key --units NAME',
  'token add --units': 'token add --scope read --units NAME',
  'compose exec': 'compose exec NAME true',
  'compose scale': 'compose scale NAME=3',
}
const lineOf = (start: string, name: string): string =>
  (wholeLines[start] ?? `${start} NAME`).replace('NAME', name)

t.test('every command accepts every name that an output shows', async (t) => {
  const { jangada, compose } = await setUp(t)
  const outputs = [await compose('ps'), await compose('ls'), await compose('logs')]
  for (const line of ['ps', 'ps *', 'status', 'status *', 'events', 'logs *'])
    outputs.push(await jangada(line))
  const text = outputs.map(({ out, err }) => out + err).join('')
  const { unitFiles } = JSON.parse((await jangada('unit files --json')).out)
  const inDocker: string = unitFiles.at(-1).targets[0].container
  /** By name: how its units begin. */
  const meanings: Readonly<Record<string, string>> = {
    shop: 'shop-web@',
    'shop-db': 'shop-db@',
    'shop-db-1': 'shop-db@1',
    'shop-web': 'shop-web@',
    'shop-web-1': 'shop-web@1',
    'shop-web-2': 'shop-web@2',
    [inDocker]: 'shop-web@2',
    [oneOff]: `${oneOff}@1`,
    [`${oneOff}-1`]: `${oneOff}@1`,
    'shop-once': 'shop-once@1',
    'shop-once-1': 'shop-once@1',
    hello: 'hello@',
    'hello-1': 'hello@1',
    'hello@.service': 'hello@',
    'hello@1.service': 'hello@1',
  }
  const shown = new Set([...text.match(/\b(?:shop|hello)\b(?:[\w@.-]*\w)?/g)!, inDocker])
  t.same([...shown].toSorted(), Object.keys(meanings).toSorted())

  const starts = linesTaking('units')
  t.ok(starts.length > 20)
  const failures: string[] = []
  for (const [name, units] of Object.entries(meanings)) {
    const isContainer = !units.endsWith('@')
    t.match((await jangada(`ps ${name} --fields unit`)).out, units, `ps ${name}`)
    for (const start of starts) {
      const { requests, environment } = recorder(t)
      const { code, err } = await jangada(lineOf(start, name), environment)
      const isUnknown = /JGD_UNIT_UNKNOWN|neither a file/.test(err)
      const silencesRun = start.startsWith('alert silence') && [oneOff, 'shop-once'].includes(name)
      const wanted = silencesRun ? `${name}@.service` : units
      if (!isUnknown && requests.some((request) => request.includes(wanted))) continue
      // A command for one kind of thing says what the name is, or what it needs.
      const explanation = isContainer
        ? /must be a template|whole name: hello@1/
        : /is a (?:project|service|template)|matches \d units/
      if (code !== 2 || !explanation.test(err))
        failures.push(`${lineOf(start, name)}: ${err.split('\n')[0]}`)
    }
  }
  t.same(failures, [])
})

t.test('the commands of "compose" take the name that "ps" shows for a service', async (t) => {
  const { compose, write } = await setUp(t)
  const run = async (start: string, name: string) => {
    const { requests, environment } = recorder(t)
    const line = lineOf(start, name).replace('compose ', '')
    return { ...(await compose(line, { ...environment, wallMs: () => 1.9e12 })), requests }
  }
  for (const start of [...linesTaking('services'), 'compose scale']) {
    t.same(await run(start, 'shop-web'), await run(start, 'web'), start)
    const ofContainer = await run(start, 'shop-web-2')
    if (['compose logs', 'compose exec'].includes(start))
      t.same(ofContainer, await run(start, '--index 2 web'), start)
    else t.match(ofContainer, { code: 2, err: /is a container[^]*db, web/ }, start)
  }
  const { requests } = await run('compose logs', 'shop-web-2 db')
  t.same(requests.at(-1)?.match(/shop-\w+@\d/g), ['shop-db@1', 'shop-web@2'])
  t.match(await compose('exec --index 1 shop-web-2 true'), { code: 2, err: /exclude each other/ })
  const terminal = pipedTerminal(`name: shop\nservices: {${db}}`)
  t.has(await compose('-f - config shop-db --services', { terminal }), { out: 'db\n' })
  write(db, 'shop-db: {image: "db:2"}')
  t.has(await compose('config shop-db --services'), { out: 'shop-db\n' }, 'its own name wins')
})

t.test('events keep the names of a project after its containers are gone', async (t) => {
  const { jangada, report } = await setUp(t)
  const services = [
    'shop-db',
    'shop-web',
    oneOff,
    'shop-once',
    'shop-db-job',
    'shop-db-20270101T030000Z',
  ]
  for (const service of [...services, 'shop-other']) report(`${service}@1.service`)
  const named = async (line: string) => (await jangada(line)).out.match(/\S+(?= is up)/g)
  const containers = services.map((service) => `${service}-1`)
  for (const line of ['ps', 'destroy shop-once-1', 'compose -p shop down --remove-orphans']) {
    t.has(await jangada(line), { code: 0 })
    t.same(await named('events'), [...containers, 'shop-other@1.service'], line)
    t.same(await named('events --unit shop'), ['shop-db-1', 'shop-web-1'], line)
    for (const name of containers) t.same(await named(`events --unit ${name}`), [name], line)
  }
  t.match(await jangada('events --unit *{1..2}*'), { code: 2, err: /only one pattern/ })
})

t.test('messages and refusals have the names of Compose, and data stays as it is', async (t) => {
  const { jangada, compose, write } = await setUp(t)
  write('db: {image: "db:1", secrets: [key]}\nsecrets: {key: {external: true}}')
  await jangada('secret allow key shop-db')
  t.has(await compose('up'), { code: 0 })
  t.match((await jangada('secret ls --fields allowed,units')).out, 'shop-db@*.service  shop-db-1')
  t.match((await jangada('secret rm key')).err, 'shop-db-1')
  t.match((await compose('run -d --name once db')).err, 'shop-once-1 exists already')
  await jangada('kv put shop-db@1.service 1')
  for (const line of ['kv ls', 'units', 'unit files', 'secret ls --json'])
    t.match((await jangada(line)).out, 'shop-db@1.service', line)
})

t.test('a command succeeds although the node does not answer the question for names', async (t) => {
  const { jangada } = await setUp(t)
  const openNode: CliEnvironment['openNode'] = (target) => ({
    request: async (sent) => {
      if (sent.path.startsWith('/v1/names')) throw new JangadaError('JGD_UNREACHABLE', 'restarting')
      return openHttpClient(target).request(sent)
    },
  })
  t.match(await jangada('restart shop-db@1', { openNode }), { code: 0, out: 'shop-db@1.service' })
})

t.test('"compose run" suggests no short name that means another unit', async (t) => {
  const { compose, node } = await setUp(t)
  await node.ask('PUT', '/v1/units/shop-tool-1.service', { file: unitFile() })
  t.match(
    (await compose('run -d --name tool web')).err,
    'jangada logs shop-tool@1.service; to remove it: jangada destroy shop-tool@1.service',
  )
})

t.test('a name that is not resolved does not pass silently', async (t) => {
  const { jangada } = await setUp(t)
  const openNode: CliEnvironment['openNode'] = (target) => ({
    request: async (sent) => {
      if (sent.path.startsWith('/v1/names')) throw new JangadaError('JGD_OVERLOADED', 'busy')
      return openHttpClient(target).request(sent)
    },
  })
  for (const start of ['secret allow', 'token add --units', 'events --unit']) {
    const line = lineOf(start, 'shop-web')
    t.match(await jangada(line, { openNode }), { code: 1, err: 'JGD_OVERLOADED' }, start)
    t.notMatch((await jangada(line)).err, 'warning', start)
    const err = /warning: .*shop-wbe\.service.*Did you mean shop-web\?/
    const code = start === 'events --unit' ? 1 : 0
    t.match(await jangada(lineOf(start, 'shop-wbe')), { code, err }, start)
  }
})

t.test('a command without history asks only for names like those that it prints', async (t) => {
  const { jangada, node } = await setUp(t)
  const { requests, environment } = recorder(t)
  await jangada('cat my-app.service', environment)
  t.same(
    requests.filter((request) => request.startsWith('/v1/names')),
    ['/v1/names?prefix=my '],
  )
  const listed = JSON.stringify(await node.ask('GET', '/v1/names?prefix=hello'))
  t.match(listed, 'hello@.service')
  t.notMatch(listed, 'shop')
})

t.test('a name that a replica shares with a unit file is refused', async (t) => {
  const { jangada, node } = await setUp(t)
  for (const name of ['shop-web-1', 'hello'])
    await node.ask('PUT', `/v1/units/${name}.service`, { file: unitFile() })
  const err = 'shop-web-1.service, shop-web@1.service'
  t.match(await jangada('stop shop-web-1'), { code: 2, err })
  t.match(await jangada('status hello'), { code: 0, out: /^hello\.service/ })
})

t.test('the other names of a service work, or lead to one that does', async (t) => {
  const { jangada } = await setUp(t)
  for (const start of ['status', 'why', 'exec', 'cat']) {
    const run = (name: string) => jangada(lineOf(start, name), { terminal: pipedTerminal('') })
    t.has(await run('shop-db@.service'), { code: 0 }, start)
    t.match(await run('web'), { code: 1, err: 'did you mean shop-web?' }, start)
  }
  t.match(await jangada('alert silence --unit shop --reason a'), { code: 2, err: '--project shop' })
  t.has(await jangada(`alert silence --unit ${oneOff} --reason a`), { code: 0 })
})

t.test('"events" refuses a name that has neither a meaning nor events', async (t) => {
  const { jangada, report } = await setUp(t)
  for (const name of ['web', 'shop-web-9', 'shop-web@9', 'shop-wbe'])
    t.match(await jangada(`events --unit ${name}`), { code: 1, err: 'did you mean shop-web' }, name)
  report('shop-web@9.service')
  for (const rest of ['shop-web-2', 'shop-web-9', 'shop-web-9 --machine n2', 'none*'])
    t.has(await jangada(`events --unit ${rest}`), { code: 0 }, rest)
})

t.test('a change of an unknown unit suggests the service of a project', async (t) => {
  const { jangada } = await setUp(t)
  for (const line of ['stop', 'unload', 'destroy', 'alert silence --reason a --unit'])
    t.match(await jangada(`${line} web`), { code: 1, err: 'shop-web' }, line)
})

t.test('a service that has left its project is not suggested, and keeps its events', async (t) => {
  const { jangada, compose, write, report } = await setUp(t)
  report('shop-web@1.service')
  write(db, 'front: {image: "web:1"}')
  await compose('up --remove-orphans')
  const { code, err } = await jangada('logs shop-web-1')
  t.equal(code, 1)
  t.notMatch(err, 'did you mean shop-web')
  t.match((await jangada('events --unit shop-web-1')).out, 'shop-web-1 is up')
})

t.test('a failed update shows that the old container serves, and whose fault it is', async (t) => {
  const { jangada, compose, node } = await setUp(t)
  const [{ name, hash }] = JSON.parse((await compose('ps db --json')).out).units
  const run = {
    state: 'failed-to-start',
    step: 'command',
    fault: 'machine',
    next: 'restart',
  } as const
  const oldRun = { hash: 'old', containerId: 'old', isReady: true }
  node.store.put(putUnitState(node, name, ids.n1, { hash, run, oldRun }))
  t.match((await jangada('ps shop')).out, /shop-db-1 +auto-restart,old-serves/)
  t.match((await jangada('status shop-db')).out, 'the old container still serves')
  t.match((await compose('ps')).err, 'shop-db-1: the old container still serves')
  t.match(await compose('up'), { code: 1, err: /next: .*jangada doctor/ })
})

t.test('"compose run -d --rm" says that the output ends with the container', async (t) => {
  const { compose } = await setUp(t)
  const { err } = await compose('run -d --rm --name tool web')
  t.match(err, 'removed when it ends. Until then: jangada logs -f shop-tool-1')
})
