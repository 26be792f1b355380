import { readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import {
  type Boot,
  type BootStage,
  currentStage,
  earlierBootsMax,
  mergeBoots,
  stagesMax,
  stageText,
  withRecordedStages,
  applyBootStep,
} from '../../../src/core/netboot/boots/boot.ts'
import { findProblem, problemRules } from '../../../src/core/netboot/boots/problems.ts'
import type { BootStep } from '../../../src/core/netboot/boots/step.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
import { mac } from './clients.ts'

const second = 1000
const minute = 60 * second

/** The boot steps of one machine as one node observes them. Each entry is `[seconds, step]`. */
type Observed = readonly (readonly [number, BootStep])[]

function bootOf(steps: Observed, known?: Boot): Boot {
  let boot = known
  for (const [atSeconds, step] of steps) boot = applyBootStep(boot, mac, step, atSeconds * second)
  if (boot === undefined) throw new Error('these steps are not a boot')
  return boot
}

const stageTexts = ({ stages }: Boot): string[] => stages.map(stageText)

const exchange = (at: number, client: 'pxe' | 'ipxe' | 'os'): Observed => [
  [at, { kind: 'discover', client }],
  [at + 1, { kind: 'ack', client }],
]
const download = (at: number, file: string): Observed => [
  [at, { kind: 'file-begin', file }],
  [at + 2, { kind: 'file-end', file, complete: true }],
]

const untilKernel: Observed = [
  ...exchange(100, 'pxe'),
  ...download(102, 'undionly.kpxe'),
  ...exchange(105, 'ipxe'),
  [107, { kind: 'script' }],
  ...download(107, 'vmlinuz'),
  ...download(109, 'initrd.img'),
]
const wholeBoot: Observed = [
  ...untilKernel,
  ...exchange(115, 'os'),
  [117, { kind: 'file-begin', file: 'jangada' }],
  [117, { kind: 'file-begin', file: 'root.squashfs' }],
  [119, { kind: 'file-end', file: 'jangada', complete: true }],
  [122, { kind: 'file-end', file: 'root.squashfs', complete: true }],
  [123, { kind: 'report', word: 'system-starts' }],
  ...exchange(126, 'os'),
]
const stagesOfWholeBoot = [
  'firmware has an address',
  'has loaded undionly.kpxe',
  'iPXE has an address',
  'has its boot script',
  'has loaded vmlinuz',
  'has loaded initrd.img',
  'system has an address',
  'has loaded jangada',
  'has loaded root.squashfs',
  'starts the system',
]

const admission = (changes: Partial<AdmissionRecord> = {}): AdmissionRecord => ({
  v: 1,
  machineId: machineId('4'.repeat(32)),
  state: 'joined',
  keyHash: 'a'.repeat(64),
  publicKey: '',
  name: 'n4',
  macs: [mac],
  uuid: '',
  address: '10.77.0.150',
  by: 'nonce',
  tokenId: '',
  roleCeiling: 'worker',
  sticky: true,
  requestedMs: 140 * second,
  decidedMs: 150 * second,
  ...changes,
})
const machine = (
  status: MachineRecord['status'],
  sinceSeconds: number,
  conditions: readonly string[] = [],
): MachineRecord =>
  ({
    status,
    statusSinceMs: sinceSeconds * second,
    conditions: conditions.map((type) => ({ type })),
  }) as unknown as MachineRecord

t.test('a boot is a list of stages, from the first packet until the machine is ready', (t) => {
  const boot = bootOf(wholeBoot)
  t.same(stageTexts(boot), stagesOfWholeBoot)
  t.match(boot.stages[0], { beganMs: 100 * second, lastMs: 101 * second })
  const joined = withRecordedStages(boot, admission(), machine('ready', 151))
  t.same(stageTexts(joined), [...stagesOfWholeBoot, 'is admitted', 'is ready'])
  t.equal(findProblem(joined, 1e12), undefined, 'a ready machine has no problem')
  t.end()
})

t.test(
  'phones and running machines also use DHCP, but their requests do not count as a boot',
  (t) => {
    t.equal(applyBootStep(undefined, mac, { kind: 'discover', client: 'os' }, 0), undefined)
    t.equal(applyBootStep(undefined, mac, { kind: 'ack', client: 'os' }, 0), undefined)
    const boot = bootOf(wholeBoot)
    const renewed = bootOf(
      [
        [1900, { kind: 'ack', client: 'os' }],
        [90_000, { kind: 'discover', client: 'os' }],
      ],
      boot,
    )
    t.equal(renewed, boot, 'DHCP traffic long after a boot does not change its stages')
    t.end()
  },
)

t.test('the current stage is the download that has not ended', (t) => {
  const until = (seconds: number): string =>
    stageText(currentStage(bootOf(wholeBoot.filter(([at]) => at <= seconds))))
  t.equal(until(100), 'firmware requests an address')
  t.equal(until(108), 'loads vmlinuz')
  t.equal(until(120), 'loads root.squashfs', 'the download of the jangada binary has ended')
  t.equal(until(122), 'has loaded root.squashfs')
  t.end()
})

t.test('a slow download stays the current stage while the initramfs renews its address', (t) => {
  const loading = wholeBoot.filter(([at]) => at <= 120)
  const boot = bootOf([...loading, ...exchange(180, 'os')])
  t.equal(stageText(currentStage(boot)), 'loads root.squashfs')
  t.equal(boot.stages.length, bootOf(loading).stages.length)
  t.end()
})

t.test('another DHCP server is suspected if a machine takes no address for 30 s', (t) => {
  const retries = [0, 4, 12, 28].map((at) => [at, { kind: 'discover', client: 'pxe' }] as const)
  const boot = bootOf(retries)
  t.same(stageTexts(boot), ['firmware requests an address, 4 times'])
  t.equal(findProblem(boot, 28 * second), undefined)
  t.match(findProblem(boot, 30 * second), { cause: /another DHCP server/ })
  const foreign = bootOf(
    [[5, { kind: 'other-server', client: 'pxe' }]],
    bootOf(retries.slice(0, 1)),
  )
  t.same(stageTexts(foreign), ['firmware gets no address'])
  t.match(findProblem(foreign, 30 * second), { cause: /another DHCP server/ })
  t.end()
})

t.test('retrying the request for the boot script does not count as a new boot', (t) => {
  const wait: BootStep = {
    kind: 'wait',
    reason: 'this node has no system image named "jangada"',
    lacks: 'image',
  }
  const boot = bootOf([
    ...exchange(0, 'pxe'),
    ...exchange(5, 'ipxe'),
    [7, wait],
    [17, { kind: 'discover', client: 'ipxe', isRetry: true }],
    [18, { kind: 'ack', client: 'ipxe', isRetry: true }],
    [19, wait],
  ])
  t.same(stageTexts(boot), [
    'firmware has an address',
    'iPXE has an address',
    'waits for its boot script, 2 times',
  ])
  t.match(findProblem(boot, 19 * second), { remedy: /jangada boot image import/ })
  const later = bootOf([[27, { kind: 'script' }]], boot)
  t.same(stageTexts(later).slice(-1), ['has its boot script'])
  const restarted = bootOf([[25, { kind: 'discover', client: 'ipxe' }]], boot)
  t.same(stageTexts(restarted), ['iPXE requests an address'], 'a restart does')
  t.equal(findProblem(restarted, 25 * second), undefined)
  const again = bootOf([[50, { kind: 'discover', client: 'ipxe', isRetry: true }]], later)
  t.equal(again.earlierEnds.length, 1, 'so does a retry after a failed download')
  t.end()
})

/** The iPXE of QEMU's network cards checks the kernel before it loads the initramfs. Newer iPXEs check afterwards. */
const untilRefusal = (at: number, files = ['vmlinuz']): Observed => [
  ...exchange(at, 'ipxe'),
  [at + 2, { kind: 'script' }],
  ...files.flatMap((file, index) => download(at + 2 + 2 * index, file)),
]

t.test('if iPXE refuses the kernel, the diagnosis is Secure Boot, not a missing driver', (t) => {
  const boot = bootOf([0, 15, 30, 45, 60, 75].flatMap((at) => untilRefusal(at)))
  t.match(findProblem(boot, 80 * second), { cause: /Secure Boot is on, .* iPXE/ })
  t.match(findProblem(bootOf(untilRefusal(0)), 80 * second), { remedy: /enable PXE or HTTP boot/ })
  t.end()
})

t.test(
  'a boot has not failed when the firmware takes over from the iPXE in the network card',
  (t) => {
    for (const files of [['vmlinuz'], ['vmlinuz', 'initrd.img']]) {
      const untilShim = (at: number): Observed => [
        ...untilRefusal(at, files),
        ...exchange(at + 10, 'pxe'),
        ...download(at + 12, 'shimx64.efi'),
      ]
      t.same(bootOf(untilShim(0)).earlierEnds, [])
      const withoutMemory = (at: number): Observed => [
        ...untilShim(at),
        [at + 20, { kind: 'script' }],
        [at + 30, { kind: 'report', word: 'no-memory' }],
      ]
      const loop = bootOf([...withoutMemory(0), ...withoutMemory(60), ...untilShim(120)])
      t.equal(loop.earlierEnds.length, 2)
      t.match(findProblem(loop, 135 * second), { remedy: /more memory/ })
    }
    t.end()
  },
)

t.test('a boot loop is diagnosed by the stage at which each boot ended', (t) => {
  let boot: Boot | undefined
  for (const start of [0, 90, 180]) {
    boot = bootOf(
      untilKernel.map(([at, step]) => [at - 100 + start, step]),
      boot,
    )
  }
  const next = bootOf([[270, { kind: 'discover', client: 'pxe' }]], boot)
  t.equal(next.earlierEnds.length, 3)
  t.match(findProblem(next, 271 * second), { cause: /no driver/ })
  const joined = admission({ decidedMs: 275 * second, requestedMs: 275 * second })
  t.same(
    withRecordedStages(next, joined, undefined).earlierEnds,
    [],
    'joining clears the earlier failed boots',
  )
  t.end()
})

t.test('the stages that several boot nodes observed are merged into one timeline', (t) => {
  // Both nodes receive the broadcasts. The first node stops after the initramfs, and the second serves the rest.
  const firstNode = bootOf(untilKernel)
  const secondNode = bootOf([
    [100, { kind: 'discover', client: 'pxe' }],
    ...wholeBoot.slice(untilKernel.length),
  ])
  const old = bootOf([...exchange(1, 'pxe'), ...download(3, 'snponly.efi')])
  for (const boots of [
    [firstNode, secondNode, old],
    [bootOf(wholeBoot), bootOf([...exchange(100, 'pxe'), ...exchange(126, 'os')])],
    [old, secondNode, firstNode],
  ] as [Boot, ...Boot[]][]) {
    t.same(stageTexts(mergeBoots(boots)), stagesOfWholeBoot)
  }
  t.end()
})

t.test('a machine that is off or has left has no problem, and its next boot is shown', (t) => {
  const boot = bootOf(untilKernel)
  const joined = admission({ requestedMs: 130_000, decidedMs: 131_000 })
  const power = { state: 'off', cause: 'operator', sinceMs: 0 } as const
  for (const [text, record] of [
    ['is off', { ...machine('lost', 200), power }],
    ['has left', { ...machine('lost', 200), status: 'left' }],
  ] as const) {
    const shown = withRecordedStages(boot, joined, record)
    t.equal(stageText(currentStage(shown)), text)
    t.equal(findProblem(shown, 60 * minute), undefined)
    const next = bootOf(exchange(300, 'pxe'))
    t.same(withRecordedStages(next, joined, record).stages, next.stages)
  }
  t.end()
})

t.test('records from before the current boot are ignored', (t) => {
  const boot = bootOf(untilKernel)
  const earlier = admission({ requestedMs: 1, decidedMs: 2 })
  const lostDuringTheBoot = machine('lost', 102)
  t.same(withRecordedStages(boot, earlier, lostDuringTheBoot).stages, boot.stages)
  const refused = bootOf([[130, { kind: 'refused', code: 'JGD_MACHINE_LIVE' }]], boot)
  t.equal(
    stageText(currentStage(withRecordedStages(refused, earlier, machine('ready', 3)))),
    'may not join',
  )
  const withDisk = withRecordedStages(boot, earlier, machine('ready', 140))
  t.equal(
    stageText(currentStage(withDisk)),
    'is ready',
    'a machine that kept its key needs no new admission',
  )
  t.end()
})

t.test('the number of stages is limited, whatever a machine does', (t) => {
  let boot = bootOf([[0, { kind: 'script' }]])
  for (let at = 1; at < 99; at += 1) boot = bootOf(download(at, `file${at}`), boot)
  t.equal(boot.stages.length, stagesMax)
  for (let at = 99; at < 199; at += 1)
    boot = bootOf([...exchange(at, 'ipxe'), [at, { kind: 'script' }]], boot)
  t.equal(boot.earlierEnds.length, earlierBootsMax)
  t.end()
})

const stage = (
  kind: BootStage['kind'],
  state: BootStage['state'],
  more: Partial<BootStage> = {},
): Boot => ({
  mac,
  stages: [{ kind, subject: '', state, detail: '', beganMs: 0, lastMs: 0, tries: 1, ...more }],
  earlierEnds: [],
})

t.test('a machine is not stuck if its image is not meant to join the cluster', (t) => {
  const system = { client: 'os' } as const
  const steps: readonly BootStep[] = [
    { kind: 'discover', client: 'ipxe' },
    { kind: 'script', otherSystem: 'rescue' },
    { kind: 'file-begin', file: 'initrd.img' },
    { kind: 'file-end', file: 'initrd.img', complete: true },
    { kind: 'discover', ...system },
    { kind: 'ack', ...system },
    { kind: 'file-begin', file: 'filesystem.squashfs' },
    { kind: 'file-end', file: 'filesystem.squashfs', complete: true },
  ]
  const started = 'has started rescue, which does not join the cluster'
  const seen: string[] = []
  let boot: Boot | undefined
  for (const [at, step] of steps.entries()) {
    boot = applyBootStep(boot, mac, step, at * second) as Boot
    seen.push(stageText(currentStage(boot)))
  }
  t.same(seen, [
    'iPXE requests an address',
    'has its boot script',
    'loads initrd.img',
    started,
    'system requests an address',
    started,
    'loads filesystem.squashfs',
    started,
  ])
  t.equal(findProblem(boot as Boot, 60 * minute), undefined)
  const before = { status: 'lost', statusSinceMs: 30 * minute } as MachineRecord
  const known = withRecordedStages(boot as Boot, { state: 'joined' } as AdmissionRecord, before)
  t.equal(
    stageText(currentStage(known)),
    started,
    'records from an earlier boot of Jangada are ignored',
  )
  t.end()
})

t.test('a machine told to boot from its own disk is not stuck, unless it keeps rebooting', (t) => {
  const start = (boot: Boot | undefined, atMs: number): Boot | undefined => {
    const asked = applyBootStep(boot, mac, { kind: 'discover', client: 'ipxe' }, atMs)
    return applyBootStep(asked, mac, { kind: 'own-disk' }, atMs + 1000)
  }
  const first = start(undefined, 0) as Boot
  t.equal(stageText(currentStage(first)), 'starts from its own disk')
  t.equal(findProblem(first, 60 * minute), undefined)
  const restarted = [1, 2, 3].reduce((boot, hour) => start(boot, hour * 60 * minute) as Boot, first)
  t.equal(findProblem(restarted, 190 * minute), undefined)
  const looping = [1, 2, 3].reduce((boot, times) => start(boot, times * minute) as Boot, first)
  t.match(findProblem(looping, 3 * minute), { cause: /no disk has a bootable system/ })
  t.end()
})

t.test('each problem is detected when its stage lasts too long', (t) => {
  const diskStart = stage('disk', 'done')
  const otherStart = stage('other-system', 'done', { subject: 'rescue' })
  const stuck: readonly Boot[] = [
    stage('unsupported', 'failed', { subject: 'uefi-arm64' }),
    stage('address', 'running', { subject: 'firmware' }),
    stage('address', 'failed', { subject: 'firmware', detail: 'JGD_POOL_FULL' }),
    stage('address', 'failed', { subject: 'firmware', detail: 'JGD_NO_QUORUM' }),
    stage('address', 'done', { subject: 'firmware' }),
    stage('file', 'failed', { subject: 'undionly.kpxe' }),
    stage('file', 'done', { subject: 'shimx64.efi' }),
    stage('address', 'done', { subject: 'iPXE' }),
    stage('script', 'failed', { lacks: 'image' }),
    stage('script', 'failed', { lacks: 'binary' }),
    stage('script', 'failed', { lacks: 'nonce' }),
    stage('script', 'failed', { detail: 'this node has not seen this machine begin to boot' }),
    stage('file', 'running', { subject: 'vmlinuz' }),
    stage('file', 'done', { subject: 'vmlinuz' }),
    stage('file', 'done', { subject: 'initrd.img' }),
    stage('file', 'running', { subject: 'root.squashfs' }),
    stage('system', 'failed', { detail: 'no-memory' }),
    stage('system', 'failed', { detail: 'damaged-download' }),
    stage('system', 'done', { detail: 'system-starts' }),
    { ...diskStart, earlierEnds: [...diskStart.stages, ...diskStart.stages] },
    { ...otherStart, earlierEnds: [...otherStart.stages, ...otherStart.stages] },
    stage('admission', 'running'),
    stage('admission', 'failed', { detail: 'JGD_MACHINE_LIVE' }),
    stage('admission', 'failed', { detail: 'JGD_NONCE_INVALID' }),
    stage('admission', 'failed', { detail: 'JGD_NONCE_REUSED' }),
    stage('admission', 'failed', { detail: 'JGD_NO_QUORUM' }),
    stage('admission', 'failed', { detail: 'JGD_FORBIDDEN' }),
    stage('admission', 'done'),
    stage('member', 'running'),
    stage('member', 'failed'),
  ]
  const found = stuck.map((boot) => findProblem(boot, 10 * minute)?.symptom)
  t.same(
    found,
    problemRules.map(({ symptom }) => symptom),
  )
  t.end()
})

t.test('docs/how-to/boot-problems.md explains every problem that the code detects', (t) => {
  const file = path.join(import.meta.dirname, '..', '..', '..', 'docs/how-to/boot-problems.md')
  const documentation = readFileSync(file, 'utf8')
  const asCode = (text: string): string => text.replaceAll(/"(jangada [^"]+)"/g, '`$1`')
  for (const { symptom, cause, remedy } of problemRules) {
    const row = `| ${symptom} | ${asCode(cause)} | ${asCode(remedy)} |`
    t.ok(documentation.includes(`${row}\n`), row)
  }
  t.end()
})
