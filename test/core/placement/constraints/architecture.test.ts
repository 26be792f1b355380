import t from 'tap'
import { blobImageName } from '../../../../src/base/units/blobs.ts'
import { checkPlan } from '../../../../src/core/placement/verify.ts'
import { registryImagesOf } from '../../../../src/core/units/pinnable-image.ts'
import { parseUnit } from '../../../../src/core/units/unit.ts'
import { composeWeb } from '../../compose/helpers.ts'
import { applyPlan, id, machine, placementReasons, unit } from '../fixture.ts'

const machines = [machine(1), { ...machine(2), architecture: 'arm64' as const }]
const arm = { architectures: ['arm64'] } as const

t.test('units, global units and whole groups go to machines of their architecture', async (t) => {
  const units = [
    unit('a.service', { group: 'shop' }),
    unit('b.service', { group: 'shop', ...arm }),
    unit('c.service', arm),
    unit('d.service', { global: true, architectures: ['amd64'] }),
  ]
  const snapshot = { machines, units, placements: [] }
  const where = { 'a.service': [2], 'b.service': [2], 'c.service': [2], 'd.service': [1] }
  t.same(applyPlan(snapshot).where, where)
  const [reason] = placementReasons({ ...snapshot, machines: [machine(1)] }, units[2]!)
  t.match(reason?.text, /needs arm64.*is amd64/)
  const wrong = { kind: 'place', unit: units[2]!.name, machine: id(1) } as const
  t.match(checkPlan(snapshot, [wrong]), [{ rule: 'architecture' }])
})

t.test('a group waits for the check of each of its images', async (t) => {
  const units = [
    unit('a.service', { group: 'shop' }),
    unit('b.service', { group: 'shop', awaitsImageCheck: true }),
  ]
  t.same(Object.values(applyPlan({ machines, units, placements: [] }).where).flat(), [])
})

t.test('a placed unit leaves for its architecture only when its file changes', async (t) => {
  const web = unit('web.service', arm)
  const whereAfter = (more: object) => {
    const placements = [{ unit: web.name, machine: id(1), ...more }]
    return applyPlan({ machines, units: [web], placements }).where[web.name]
  }
  t.same(whereAfter({}), [1])
  t.same(whereAfter({ previousNeeds: web.needs }), [2])
})

function architecturesOf(file: string) {
  const parsed = parseUnit('web.service', file)
  return parsed.ok ? (parsed.spec.placement.architectures?.join() ?? 'any') : 'refused'
}

t.test('the architecture that a unit file names', async (t) => {
  const run = (words: string) => `[Service]\nExecStart=/usr/bin/docker run ${words}\n`
  const host = (line: string) => `[Unit]\n${line}\n[Service]\nExecStart=/bin/true\n`
  for (const [file, expected] of [
    [run('busybox'), 'any'],
    [run('--platform linux/arm64/v8 busybox'), 'arm64'],
    [run('--platform=x86_64 busybox'), 'amd64'],
    [run('--platform linux/arm/v7 busybox'), 'refused'],
    [run('--platform windows/amd64 busybox'), 'refused'],
    [run(blobImageName('web', 'arm64', 'a'.repeat(64))), 'arm64'],
    [host('ConditionArchitecture=x86-64'), 'amd64'],
    [host('ConditionArchitecture=|arm64\nConditionArchitecture=|x86-64'), 'any'],
  ] as const)
    t.equal(architecturesOf(file), expected, file)
})

t.test('the images of hooks count with their variables, unless they may fail', async (t) => {
  const hook = '/usr/bin/docker run --rm --volumes-from web'
  const lines = [
    '[Service]\nEnvironment=TAG=1',
    `ExecStartPre=${hook} migrate:\${TAG}-%i true`,
    `ExecStartPre=${hook} local:%H true`,
    `ExecStartPre=-${hook} optional true`,
    'ExecStart=/usr/bin/docker run --name web web:${TAG}',
  ]
  const parsed = parseUnit('web@2.service', lines.join('\n'))
  const images = parsed.ok && parsed.spec.runsAs === 'container' && registryImagesOf(parsed.spec)
  t.same(images, ['web:1', 'migrate:1-2'])
})

t.test('the architecture that a Compose service names', async (t) => {
  const arch = (rest: string) => `deploy: {placement: {constraints: ["node.platform.arch${rest}"]}}`
  for (const [keys, expected] of [
    ['platform: linux/aarch64', 'linux/arm64'],
    [arch(' == X86_64'), 'linux/amd64'],
    [arch('==arm64'), 'linux/arm64'],
    [arch('!=x86_64'), 'linux/arm64'],
    [arch('!=armv7l'), ''],
    [arch('==armv7l'), 'refused'],
    [`platform: linux/amd64, ${arch('==x86_64')}`, 'linux/amd64'],
    [`platform: linux/amd64, ${arch('==aarch64')}`, 'refused'],
  ] as const) {
    const { errors, flags } = composeWeb(keys)
    t.equal(errors.length > 0 ? 'refused' : flags('platform').join(), expected, keys)
  }
})
