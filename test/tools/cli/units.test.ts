import t from 'tap'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { units } from '../../../src/core/records/keyspace.ts'
import { ids, machine, placement, putUnitState, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, simulateAgents } from './fixture.ts'

t.test('instances of a template are submitted, started, stopped and destroyed', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node)
  files.set('hello@.service', unitFile('busybox echo %i'))

  t.same(await jangada('submit hello@.service'), {
    code: 0,
    out: 'Unit hello@.service submitted\n',
    err: '',
  })
  const started = await jangada('start hello@{1..3}')
  t.equal(started.code, 0)
  t.match(started.out, 'Unit hello@1.service launched on n1 (10.77.0.1)\n')
  t.equal(started.out.split('\n').length, 4)

  const table = await jangada('units')
  t.same(table.out.split('\n').slice(0, 2), [
    'UNIT             MACHINE                ACTIVE  SUB      HOST',
    'hello@1.service  11111111.../10.77.0.1  active  running  n1',
  ])
  const full = await jangada('units --full --no-legend --fields=unit,machine')
  t.equal(full.out.split('\n')[0], `hello@1.service  ${ids.n1}/10.77.0.1`)
  t.equal(
    (await jangada('list-units --no-legend --fields=unit,load,active,sub')).out.split('\n')[0],
    'hello@1.service  loaded  active  running',
  )
  t.equal(
    (await jangada('list-unit-files --no-legend --fields=unit,global,tmachine,desc')).out.split(
      '\n',
    )[1],
    'hello@1.service  false  11111111.../10.77.0.1  A unit',
  )
  t.match((await jangada('list-unit-files')).out, /hello@\.service +\w{7} +inactive +inactive +-\n/)

  const stopped = await jangada(['stop', 'hello@2'])
  t.same(stopped.out, 'Unit hello@2.service stopped on n1 (10.77.0.1)\n')
  t.match((await jangada(['unload', 'hello@2'])).out, 'Unit hello@2.service unloaded')
  const secondStop = await jangada(['stop', 'hello@2'])
  t.match(secondStop, { code: 1, err: /hello@2\.service is already inactive \(JGD_CONFLICT\)/ })

  const withUnmatchedPattern = await jangada(['stop', 'hello@[13]*', 'unknown*'])
  t.equal(withUnmatchedPattern.code, 1, 'if one pattern has no match, no unit is stopped')
  const rest = await jangada(['stop', 'hello@[13]*'])
  t.match(rest, { code: 0, out: /hello@1\.service stopped[^]*hello@3\.service stopped/, err: '' })
  const nothing = await jangada(['stop', 'hello@.*'])
  t.match(nothing, { code: 1, err: /no unit matches/ }, 'patterns skip templates')

  t.equal((await jangada('cat hello@3')).out, unitFile('busybox echo %i'))
  const destroyed = await jangada(['destroy', 'hello@*'])
  t.equal(destroyed.out.split('\n').length, 5)
  t.equal((await jangada('unit files --no-legend')).out, '')
})

t.test('start submits and starts a unit file, or instances of a template file', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node)
  files.set('web.service', unitFile())
  files.set('./units/hello@.service', unitFile('busybox echo %i'))
  t.match(await jangada('start web.service'), { code: 0, out: /web\.service launched on n1/ })
  t.match(await jangada('start web'), { code: 0 }, 'starting a running unit is not an error')
  const both = await jangada('start ./units/hello@{1..2}.service')
  t.match(both, { code: 0, out: /hello@2\.service launched/ })
  t.match(await jangada('start ./units/none.service'), { code: 2, err: /no such file/ })
  t.match(await jangada('submit none.service'), {
    code: 1,
    err: /unit none.* does not exist, and no such file exists here/,
  })
  files.set('README.md', 'not a unit')
  const notAUnitFile = /README\.md is not a unit file.*\nnext: .*\.service/
  t.match(await jangada('submit README.md'), { code: 1, err: notAUnitFile })

  files.set('dir/quad.container', '[Container]\nImage=busybox\n')
  t.match(await jangada('unit verify dir/quad.container'), { code: 0 })
  t.match(await jangada('start dir/quad.container'), { code: 0, out: /quad\.service launched/ })
  t.match(await jangada('start none.container'), {
    code: 2,
    err: /no such file: none\.container/,
  })

  files.set('web.service', unitFile('busybox false'))
  const changed = await jangada('start web.service')
  t.match(changed, { code: 1, err: /another content \(JGD_UNIT_EXISTS\)\nnext: .*--replace/ })
  const running = await jangada('submit web.service --replace')
  t.match(running, {
    code: 1,
    err: /web\.service is launched, and .*\nnext: .*start --replace web/,
  })
  t.match(await jangada('load web.service --replace'), {
    code: 1,
    err: /is launched, and "load --replace" replaces only/,
  })
  await jangada('stop web')
  t.match(await jangada('submit web.service --replace'), {
    code: 1,
    err: /next: .*load --replace web/,
  })
  await jangada('unload web')
  const replacing = await jangada('submit web.service --replace')
  t.match(replacing, { code: 0, out: 'Unit web.service replaced\n' })
  const kept = await jangada('submit web.service --replace')
  t.match(kept, { code: 0, out: 'Unit web.service is unchanged\n' })
  t.match(await jangada('start web.service --replace'), { code: 0 })
})

t.test('instances are replaced with the current text of their template', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node)
  const hasNew = async (name: string): Promise<boolean> =>
    (await node.ask('GET', `/v1/units/${name}`)).value.file.includes('NEW')
  files.set('./hello@.service', unitFile('busybox echo %i'))
  await jangada('start ./hello@{1..3}.service')
  files.set('./hello@.service', unitFile('busybox echo NEW %i'))
  t.match(await jangada('start ./hello@{1..2}.service --replace'), { code: 0 })
  t.same(await Promise.all(['hello@1.service', 'hello@2.service'].map(hasNew)), [true, true])
  t.notOk(await hasNew('hello@3.service'), 'an instance that is not named keeps its old text')
  t.match(await jangada('start hello@3 --replace'), { code: 0, out: /hello@3\.service launched/ })
  t.ok(await hasNew('hello@3.service'), 'the template in the cluster is used')

  files.set('web.service', unitFile())
  await jangada('start web.service')
  files.delete('web.service')
  const nothing = await jangada('start web --replace')
  t.match(nothing, {
    code: 1,
    err: /cannot replace web\.service.*JGD_CONFLICT.*\nnext: .*file/,
  })
  await jangada('destroy hello@.service')
  t.match(await jangada('start hello@3 --replace'), {
    code: 1,
    err: /hello@\.service does not exist/,
  })
  t.match(await jangada('start hello@3'), { code: 0 })
})

t.test('errors of a refused file are listed line by line', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  files.set('web.service', unitFile('busybox true', 'Frobnicate=yes\nRestart=perhaps\n'))
  const { code, out, err } = await jangada('submit web.service')
  t.same({ code, out }, { code: 1, out: '' })
  t.match(err, /\(JGD_UNIT_UNSUPPORTED\)\n {2}web\.service:5: .*\n {2}web\.service:6: /)
  const json = await jangada('submit web.service --json')
  t.match(JSON.parse(json.err), { error: { code: 'JGD_UNIT_UNSUPPORTED', details: {} } })

  files.set('good.service', unitFile())
  const partlyInvalid = await jangada('submit web.service good.service')
  t.match(partlyInvalid, { code: 1, out: 'Unit good.service submitted\n', err: /^web\.service: / })
})

t.test('start reports a unit that fails or is not placed in time', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node, (name) => (name.startsWith('bad') ? 'fails' : 'unplaced'))
  for (const name of ['bad.service', 'slow.service']) files.set(name, unitFile())
  const failed = await jangada('start bad.service')
  t.match(failed, { code: 1, out: 'Unit bad.service failed on n1 (10.77.0.1): exit code 1\n' })
  const timedOut = await jangada('start slow.service --timeout 0.01')
  t.match(timedOut, {
    code: 1,
    err: /time is up while waiting for slow\.service\nslow\.service: .*no machine.*\nnext: jangada why slow/,
  })
  t.match(await jangada('start slow.service --no-block'), {
    code: 0,
    out: /^Desired state of slow\.service is now launched\n$/,
  })
  const why = await jangada('why slow')
  t.same(why.out.split('\n').slice(0, 2), [
    'MACHINE                NAME  VERDICT   REASON',
    '22222222.../10.77.0.2  n2    possible  the first choice: 0 units',
  ])
})

t.test('templates do not start, and unknown units are refused', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  files.set('hello@.service', unitFile())
  t.match(await jangada('start hello@.service'), { code: 1, err: /JGD_UNIT_IS_TEMPLATE/ })
  t.match(await jangada('start nothing'), { code: 1, err: /JGD_UNIT_UNKNOWN/ })
  t.match(await jangada(['destroy', 'no*']), { code: 1, err: /no unit matches no\* / })
})

t.test('start says why no machine can run a global unit', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  const rule = 'Global=true\nMachineMetadata=disk=tape'
  files.set('tapes.service', unitFile('busybox true', `[X-Fleet]\n${rule}\n`))
  t.match(await jangada('start tapes.service'), {
    code: 3,
    err: /tapes\.service has no machine: n1: MachineMetadata requires disk=tape; .*n2: /,
  })
})

t.test('unit files are checked without a node', async (t) => {
  const { files, jangada } = await makeTestCluster(t)
  files.set('web.service', unitFile())
  files.set('dir/bad.service', unitFile('busybox true', 'Frobnicate=yes\n'))
  const unreachable = '--endpoint unix:///nowhere.sock'
  t.match(await jangada('unit verify web.service'), {
    code: 0,
    out: /^web\.service: ok, hash \w{7}, runs as a container\n$/,
  })
  files.set('mount.service', unitFile('-v /srv:/data:ro busybox true'))
  files.set('backup.timer', '[Timer]\nOnCalendar=daily\n')
  t.match(await jangada('unit verify backup.timer'), {
    out: /runs as a host unit\n$/,
    err: /^backup\.timer: note: only systemd can run a timer unit\nbackup\.timer: note: .*host-units=on/,
  })
  t.match(await jangada('unit verify mount.service'), {
    code: 0,
    err: /^mount\.service:4: note: --volume=\/srv:\/data:ro .* needs the permission "privileged" for it\n$/,
  })
  const bad = await jangada('unit verify web.service dir/bad.service')
  t.match(bad, {
    code: 1,
    err: /^dir\/bad\.service:5: Frobnicate= .* \(JGD_UNIT_UNSUPPORTED\)\nnext: /,
  })
  const { files: results } = JSON.parse((await jangada('unit verify dir/bad.service --json')).out)
  t.match(results, [{ file: 'dir/bad.service', ok: false, problems: [{ line: 5 }] }])
  t.match(await jangada('unit verify none.service'), {
    code: 2,
    err: /no such file: none\.service/,
  })
  t.match(
    await jangada('unit verify none.service dir/bad.service'),
    { code: 2, err: /dir\/bad\.service:.*no such file: none\.service/s },
    'a missing file does not hide errors in other files',
  )
  t.match(await jangada(`unit verify web.service ${unreachable}`), { code: 0 }, 'no node is needed')
})

t.test('status shows the output of a container that is still stopping', async (t) => {
  const { node, jangada } = await makeTestCluster(t, {
    logs: fixedLogs({ past: () => linesOf(['shutting down']) }),
  })
  await node.ask('PUT', '/v1/units/web.service', { file: unitFile(), desired: 'launched' })
  node.store.put(putUnitState(node, 'web.service', ids.n1, { run: { state: 'stopping' } }))
  t.match((await jangada('status web')).out, /Image: busybox\n\nshutting down\n/)
})

t.test('status shows one unit, with the end of its output', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t, {
    logs: fixedLogs({ past: () => linesOf(['one', 'two']) }),
  })
  simulateAgents(t, node)
  files.set('web.service', unitFile())
  await jangada('start web.service')
  const digest = `sha256:${'d'.repeat(64)}`
  node.store.put(
    putUnitState(node, 'web.service', ids.n1, { imageDigest: digest, restarts: 2, sinceMs: 1000 }),
  )
  const { code, out } = await jangada('status web', { wallMs: () => 61_000 })
  t.equal(code, 0)
  t.match(out, /^web\.service - A unit\n {3}Desired: launched \(hash \w{7}\)\n/)
  t.match(out, `   Machine: ${ids.n1}/10.77.0.1\n`)
  t.match(out, '    Active: active (running), 1m0s ago, 2 restarts\n Container: c\n')
  t.match(out, `     Image: busybox (${digest})\n\none\ntwo\n`)
  t.match(await jangada('status none'), { code: 1, err: /JGD_UNIT_UNKNOWN/ })
  t.match(JSON.parse((await jangada('status web --json')).out), {
    units: [{ states: [{ restarts: 2 }] }],
  })

  const versions = (await jangada('units --versions')).out.split('\n')
  t.match(versions[0], /^UNIT +MACHINE +ACTIVE +HASH +IMAGE +DIGEST$/)
  t.match(versions[1], /^web\.service .* active +h +busybox +d{12}$/)
})

t.test('status reports a stored unit file that this release cannot read', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const status = async (words: string): Promise<string> => {
    const name = 'old.service'
    const file = unitFile(words)
    const record = { v: 1, name, file, hash: 'h', desired: 'inactive', submittedMs: 1 } as const
    node.store.put(units.put(record, name))
    return (await jangada('status old')).out
  }
  t.match(await status('--nonsense busybox'), /File: not readable by this release/)
  t.notMatch(await status('busybox'), /File:/)
})

t.test('"plan" shows what a start would do, and changes nothing', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  const size = { cpus: 2, memoryBytes: 4 * 2 ** 30 }
  node.store.put(
    machine(ids.n1, 'n1', size),
    machine(ids.n2, 'n2', { ...size, metadata: { disk: 'ssd' } }),
  )
  files.set('old.service', unitFile('busybox true', '[X-Fleet]\nMachineMetadata=disk=ssd\n'))
  files.set('./web@.service', unitFile('-m 3g busybox', '[X-Fleet]\nConflicts=web@*\n'))
  files.set('bad.service', unitFile('busybox true', 'Frobnicate=yes\n'))
  files.set(
    'next.service',
    unitFile('busybox', '[X-Fleet]\nReplaces=old.*\nMachineMetadata=disk=ssd\n'),
  )
  files.set('waits.service', unitFile('busybox', '[X-Fleet]\nMachineMetadata=disk=tape\n'))
  await jangada('submit old.service waits.service')
  await node.ask('POST', '/v1/units/old.service/state', { desired: 'launched' })
  await node.ask('POST', '/v1/units/waits.service/state', { desired: 'launched' })
  node.store.put(placement('old.service', ids.n2))
  const before = node.store.store.revision
  const planned = await jangada(
    'unit plan ./web@{1..3}.service bad.service next.service --fields=unit,change,machine,reason',
  )
  t.equal(planned.code, 1)
  t.same(
    planned.out.split('\n').map((line) => line.replace(/ {2,}/g, ' | ')),
    [
      'UNIT | CHANGE | MACHINE | REASON',
      'bad.service | refused | - | bad.service:5: Frobnicate= in [Service] is not supported',
      'next.service | start | 22222222.../10.77.0.2 | -',
      'old.service | stop | 22222222.../10.77.0.2 | Replaces: next.service replaces it there (pattern old.*)',
      'old.service | wait | - | n1: MachineMetadata requires disk=ssd; disk is not set; n2: Replaces: next.service replaces it there (pattern old.*)',
      'web@1.service | start | 11111111.../10.77.0.1 | -',
      'web@2.service | start | 22222222.../10.77.0.2 | -',
      'web@3.service | wait | - | n1: Conflicts: web@1.service is on this machine (this unit has Conflicts=web@*); n2: Conflicts: web@2.service is on this machine (this unit has Conflicts=web@*)',
      '',
    ],
  )
  t.equal(node.store.store.revision, before, 'nothing was written')

  t.match(await jangada('unit plan old'), { code: 0, out: /old\.service +stay +22222222/ })
  files.set('old.service', unitFile('busybox false', '[X-Fleet]\nMachineMetadata=disk=ssd\n'))
  t.match(await jangada('unit plan old.service'), { code: 1, out: /refused .* another content/ })
  t.match(await jangada('unit plan old.service --replace'), {
    code: 0,
    out: /old\.service +replace +22222222/,
  })
  t.match(await jangada('unit plan waits'), { code: 1, out: /waits\.service +wait/ })
  t.match(await jangada('unit plan nothing'), {
    code: 1,
    out: /nothing\.service +refused +.*unit nothing.service does not exist/,
  })
})

t.test('a plan with --replace reads the template of an instance again', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  files.set('hello@.service', unitFile())
  await jangada('submit hello@.service')
  await node.ask('PUT', '/v1/units/hello@1.service', { desired: 'launched' })
  node.store.put(placement('hello@1.service', ids.n1))
  await jangada('destroy hello@.service')
  t.match(await jangada('unit plan hello@1 --replace'), {
    code: 1,
    out: /refused .*cannot replace/,
  })
  files.set('hello@.service', unitFile('busybox false'))
  await jangada('submit hello@.service')
  t.match(await jangada('unit plan hello@1'), { code: 0, out: /hello@1\.service +stay/ })
  t.match(await jangada('unit plan hello@1 --replace'), {
    code: 0,
    out: /hello@1\.service +replace/,
  })
})

t.test('with host-units=off, "plan" refuses the same units as "start"', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node)
  const hostUnit = '[Service]\nExecStart=/opt/bin/agent\n'
  files.set('submitted.service', hostUnit).set('loaded.service', hostUnit)
  await jangada('cluster set host-units=on')
  await jangada('submit submitted.service')
  await jangada('load loaded.service')
  files.delete('submitted.service')
  files.set('new.service', hostUnit)
  t.notMatch((await jangada('unit plan new submitted')).out, /refused/)
  await jangada('cluster set host-units=off')
  for (const [unit, isRefused] of Object.entries({ new: true, submitted: true, loaded: false })) {
    const plan = await jangada(`unit plan ${unit}`)
    const start = await jangada(`start ${unit}`)
    const refusals = [plan.out, start.err].map((text) => text.includes('host units are off'))
    t.same(refusals, [isRefused, isRefused], unit)
  }
})
