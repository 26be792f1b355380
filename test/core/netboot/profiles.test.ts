import t from 'tap'
import {
  chooseProfile,
  defaultProfile,
  type MachineToBoot,
  profileInForce,
} from '../../../src/core/netboot/profiles/profile.ts'
import {
  findProfileFault,
  profileSettings,
} from '../../../src/core/netboot/profiles/profile-settings.ts'
import type { ProfileRecord } from '../../../src/core/records/schemas/boot.ts'
import { mac, uuid } from './clients.ts'

/** Creates a profile (the boot settings for a group of machines) from `values`. Throws if a value is not allowed. */
function profile(name: string, values: Readonly<Record<string, string>>): ProfileRecord {
  let record: ProfileRecord = { v: 1, name }
  for (const [setting, text] of Object.entries(values)) {
    const changed = profileSettings.find((known) => known.name === setting)?.withValue(record, text)
    if (changed === undefined) throw new Error(`${setting}=${text} is not allowed`)
    record = changed
  }
  return record
}

const machine: MachineToBoot = {
  macs: [mac],
  uuid,
  serial: '7XK2',
  labels: { rack: '7', gpu: 'yes' },
}

t.test('the most specific profile applies, whatever the order of the records', (t) => {
  const all = [
    profile('default', { console: 'tty0' }),
    profile('vendor', { 'match-mac': '52:54:00:*', image: 'none' }),
    profile('rack', { 'match-labels': 'rack=7', image: 'none' }),
    profile('rack-gpu', { 'match-labels': 'rack=7,gpu=yes', image: 'none' }),
    profile('machine', { 'match-serial': '7xk2', image: 'none' }),
    profile('other', { 'match-serial': '7XK2', 'match-labels': 'rack=8' }),
  ]
  for (const records of [all, all.toReversed()]) {
    const choose = (changes: Partial<MachineToBoot>) =>
      chooseProfile(records, { ...machine, ...changes })
    t.match(choose({}), {
      name: 'machine',
      matches: ['serial number 7xk2'],
      others: ['rack-gpu', 'rack', 'vendor'],
    })
    t.match(choose({ serial: undefined }), { name: 'rack-gpu', needsSerial: true })
    t.match(choose({ serial: '', labels: {} }), { name: 'vendor', needsSerial: false })
    t.match(choose({ serial: '', labels: {}, macs: [] }), { name: 'default', matches: [] })
  }
  t.end()
})

t.test('a machine may send its UUID in either byte order', (t) => {
  const records = [profile('one', { 'match-uuid': '00eeffc0-*' })]
  t.equal(chooseProfile(records, machine).name, 'one')
  const exact = [profile('one', { 'match-uuid': '00EEFFC0221144335566778899AABBCC' })]
  t.equal(chooseProfile(exact, machine).name, 'one')
  t.end()
})

t.test('a setting missing from a profile comes from the profile "default"', (t) => {
  const effectiveProfile = (...records: ProfileRecord[]) =>
    profileInForce(chooseProfile(records, machine))
  t.same(effectiveProfile(), defaultProfile)
  const site = profile('default', { console: 'tty0 ttyS1,115200n8', 'boot-from': 'disk' })
  const nas = profile('nas', { 'match-mac': mac, image: 'none', 'boot-from': 'network' })
  t.same(effectiveProfile(site, nas), {
    name: 'nas',
    image: undefined,
    kernelArguments: [],
    consoles: ['tty0', 'ttyS1,115200n8'],
    bootFrom: 'network',
    disk: undefined,
    mayVote: false,
    labels: {},
  })
  t.end()
})

t.test('each setting round-trips, and an empty string removes it', (t) => {
  const texts = {
    'match-mac': '52:54:00:12:34:56,52:54:00:*',
    'match-uuid': 'c0ffee00-1122-3344-5566-778899aabbcc',
    'match-serial': '7XK2,CZJ 1?',
    'match-labels': 'rack=7,gpu=yes',
    image: 'jangada',
    'kernel-arguments': 'intel_iommu=on quiet',
    console: 'tty0 ttyS1,115200',
    'boot-from': 'disk',
    disk: 'yes',
    voter: 'no',
    labels: 'rack=7',
  }
  t.same(
    Object.keys(texts),
    // `cloud-config` is left out, because the API stores it separately.
    profileSettings.flatMap(({ name }) => (name === 'cloud-config' ? [] : [name])),
  )
  let record = profile('one', texts)
  for (const setting of profileSettings.filter(({ name }) => name in texts)) {
    t.equal(setting.read(record), texts[setting.name as keyof typeof texts])
    record = setting.withValue(record, '') ?? record
  }
  t.same(record, { v: 1, name: 'one' })
  t.end()
})

t.test('kernel arguments and consoles keep repeated words, because their order matters', (t) => {
  const words = 'hugepagesz=1G hugepages=16 hugepagesz=2M hugepages=16'
  const values = { 'kernel-arguments': words, console: 'ttyS0 tty0 ttyS0' }
  t.same(profile('one', { ...values, 'match-mac': `${mac},${mac}` }), {
    v: 1,
    name: 'one',
    kernelArguments: words.split(' '),
    consoles: ['ttyS0', 'tty0', 'ttyS0'],
    macs: [mac],
  })
  t.end()
})

t.test('malformed values are refused', (t) => {
  for (const [name, ...texts] of [
    ['match-mac', '52:54:00', 'x', `${mac},`, '01:00:5e:00:00:01', '52:54:00:*|'],
    ['match-uuid', 'x', '0'.repeat(32), 'c0ffee00*g'],
    ['match-serial', ' ', 'a\nb', '[ab]', 'x'.repeat(65)],
    ['match-labels', 'rack', '=7', 'rack=7,'],
    ['image', 'My Image', '../x'],
    ['kernel-arguments', 'jangada.pin=0', 'a "b c"', '${net0/mac}'],
    ['console', 'ttyS1;x', 'serial', 'tty'],
    ['boot-from', 'usb'],
    ['disk', 'true'],
    ['labels', 'my rack=7'],
  ] as const) {
    for (const text of texts) t.throws(() => profile('one', { [name]: text }), `${name}=${text}`)
  }
  t.end()
})

t.test(
  'a profile must select machines, and must not conflict with other profiles or settings',
  (t) => {
    const image = { image: 'none' }
    const first = profile('one', { 'match-mac': mac, 'match-serial': 'CZJ*' })
    t.match(findProfileFault(profile('two', image), []), /selects no machines/)
    t.match(
      findProfileFault(profile('default', { 'match-mac': mac }), []),
      /has no setting match-mac/,
    )
    t.match(
      findProfileFault(profile('two', { 'match-mac': mac }), [first]),
      /one already selects 52:54/,
    )
    t.equal(findProfileFault(profile('two', { 'match-serial': 'CZJ*' }), [first]), undefined)
    t.equal(findProfileFault(profile('default', image), [first]), undefined)
    const restricted = profile('default', { labels: 'restricted.zone=a' })
    t.match(findProfileFault(restricted, []), /cannot give the label restricted\.zone/)
    const voter = profile('two', { 'match-mac': mac, voter: 'yes' })
    t.match(findProfileFault(voter, []), /voter=yes needs disk=yes/)
    t.equal(findProfileFault(voter, [profile('default', { disk: 'yes' })]), undefined)
    t.end()
  },
)
