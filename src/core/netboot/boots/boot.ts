/**
 * The boot of one machine as a list of stages, from its first DHCP packet until it is ready. Each boot node
 * makes this list from the steps that it observes. The node that answers an operator merges the lists of all
 * boot nodes, and adds the stages that it finds in the cluster's records.
 */
import * as Type from 'typebox'
import { assertNever, assertPresent } from '../../../base/assert.ts'
import { macPattern } from '../../../base/ids.ts'
import { statusOf } from '../../../base/machines/status.ts'
import type { MachineRecord } from '../../records/schemas/machine.ts'
import type { AdmissionRecord } from '../../records/schemas/trust.ts'
import type { DhcpClient } from '../dhcp/client.ts'
import { type BootStep, scriptParts } from './step.ts'

const timeMs = Type.Number({ minimum: 0 })

const stageSchema = Type.Object({
  /**
   * `unsupported`: no loader runs on the machine. `address`: DHCP. `file`: a download. `script`: the boot script for iPXE or GRUB. `system`: the initramfs hands
   * over to systemd. `disk`: the machine starts from its own disk, as its boot profile says. `other-system`: it has
   * started an image that does not join the cluster. `admission`: the machine asks to join. `member`: it has joined.
   */
  kind: Type.Enum([
    'unsupported',
    'address',
    'file',
    'script',
    'system',
    'disk',
    'other-system',
    'admission',
    'member',
  ]),
  /**
   * For `unsupported`, the platform. For `address`, the kind of DHCP client. For `file`, the file name. For `script` and `other-system`, the name of the
   * image, but only if that image does not join the cluster. Empty for other kinds.
   */
  subject: Type.String({ maxLength: 128 }),
  state: Type.Enum(['running', 'done', 'failed']),
  /** Why the stage has failed: an error code, a status word from the initramfs, or the reason to wait. */
  detail: Type.String({ maxLength: 256 }),
  /** For a failed `script`: what the boot node lacks. */
  lacks: Type.Optional(Type.Enum(scriptParts)),
  beganMs: timeMs,
  /** When a step of this stage was last observed. */
  lastMs: timeMs,
  /** How many times the machine has begun this stage. */
  tries: Type.Integer({ minimum: 1 }),
})
export type BootStage = Readonly<Type.Static<typeof stageSchema>>

/** A normal boot has about fifteen stages. Beyond this limit, the oldest stages are dropped. */
export const stagesMax = 32
/** The number of earlier boots that are remembered, to detect a reboot loop. */
export const earlierBootsMax = 8
/** After a machine has been silent for this long, its next request counts as a new boot. */
export const silentMsMax = 600_000

export const bootSchema = Type.Object({
  /** Identifies the machine in output and in suggested commands, until the machine has asked to join. */
  mac: Type.String({ pattern: macPattern }),
  /** The `Platform` that the machine's firmware named last. */
  platform: Type.Optional(Type.String({ pattern: '^[a-z0-9-]{1,32}$' })),
  /** In the order in which they began. Never empty. */
  stages: Type.Array(stageSchema, { minItems: 1, maxItems: stagesMax }),
  /** The final stage of each earlier boot, oldest first. */
  earlierEnds: Type.Array(stageSchema, { maxItems: earlierBootsMax }),
})
export interface Boot {
  readonly mac: string
  readonly platform?: string
  readonly stages: readonly BootStage[]
  readonly earlierEnds: readonly BootStage[]
}

type StageChange = Pick<BootStage, 'kind' | 'subject' | 'state' | 'lacks'> & {
  readonly detail?: string
  /** True if the machine begins the stage, again or for the first time. False if the step continues the stage. */
  readonly startsAttempt: boolean
}

/**
 * Returns the boot with `step` applied. Returns `known` unchanged if the step is not part of a boot, for example a DHCP
 * request from a phone or a running machine.
 */
export function applyBootStep(
  known: Boot | undefined,
  mac: string,
  step: BootStep,
  atMs: number,
): Boot | undefined {
  const change = changeOf(step)
  // A machine that waits for its boot script requests an address before each retry.
  const isRetry = 'client' in step && step.isRetry === true && change.startsAttempt
  if (isRetry && !(known !== undefined && hasScript(known))) return known
  if (!belongsToBoot(known, change, atMs)) return known
  const platform = ('platform' in step ? step.platform : undefined) ?? known?.platform
  const machine = { mac, ...(platform !== undefined && { platform }) }
  if (known === undefined || beginsBoot(known, change, atMs)) {
    const earlierEnds = known === undefined ? [] : failedEnds(known, change, atMs)
    return { ...machine, stages: [newStage(change, atMs)], earlierEnds }
  }
  return {
    ...known,
    ...machine,
    stages: withOtherSystem(withChange(known.stages, change, atMs), atMs),
  }
}

/** Computes `earlierEnds` for a new boot. `boot` is the previous boot, and `next` is the new boot's first change. */
function failedEnds(boot: Boot, next: StageChange, atMs: number): readonly BootStage[] {
  const end = currentStage(boot)
  if (isPlannedEnd(end, atMs)) return []
  // With Secure Boot, a network card's iPXE cannot start the kernel, so the firmware takes over (`ipxe/boot.ipxe`).
  const isHandover =
    boot.stages[0]?.subject === 'iPXE' &&
    next.subject === 'firmware' &&
    end.state === 'done' &&
    kernelFiles.includes(end.subject)
  return isHandover ? boot.earlierEnds : [...boot.earlierEnds, end].slice(-earlierBootsMax)
}

/** The files that the boot script loads. */
export const kernelFiles = ['vmlinuz', 'initrd.img']

/**
 * Adds the stage `other-system` when a machine has loaded the image of another operating system. Each further download
 * moves that stage to the end. Nothing else shows that the boot has ended.
 */
function withOtherSystem(stages: readonly BootStage[], atMs: number): readonly BootStage[] {
  const subject = stages.findLast(({ kind }) => kind === 'script')?.subject ?? ''
  if (subject === '') return stages
  const others = stages.filter(({ kind }) => kind !== 'other-system')
  const isLoaded = others.some(
    (stage) =>
      isSameStage(stage, { kind: 'file', subject: 'initrd.img' }) && stage.state === 'done',
  )
  if (!isLoaded || currentStage({ stages: others }).state !== 'done') return others
  const started = newStage({ kind: 'other-system', subject, state: 'done' }, atMs)
  return [...others, started].slice(-stagesMax)
}

/** A system outside the cluster must run this long. If the machine netboots again sooner, the boot has failed. */
const runMsMin = 300_000

/** Whether the boot ended as it should, although the machine has not joined the cluster. */
const isPlannedEnd = ({ kind, lastMs }: BootStage, nowMs: number): boolean =>
  isOutsideCluster(kind) && nowMs - lastMs >= runMsMin

/** Whether the machine now runs a system that does not join the cluster. */
const isOutsideCluster = (kind: BootStage['kind']): boolean =>
  kind === 'disk' || kind === 'other-system'

/** The client's name in messages. All kinds of firmware share one name, and therefore one stage. */
const clientNames: Readonly<Record<DhcpClient['kind'], string>> = {
  pxe: 'firmware',
  'uefi-http': 'firmware',
  ipxe: 'iPXE',
  os: 'system',
}

function changeOf(step: BootStep): StageChange {
  switch (step.kind) {
    case 'discover':
      return addressChange(step.client, 'running')
    case 'ack':
      return { ...addressChange(step.client, 'done'), startsAttempt: false }
    case 'no-offer':
      return { ...addressChange(step.client, 'failed'), detail: step.code }
    case 'other-server':
      return {
        ...addressChange(step.client, 'failed'),
        detail: 'JGD_FOREIGN_DHCP',
        startsAttempt: false,
      }
    case 'no-loader':
      return { kind: 'unsupported', subject: step.platform, state: 'failed', startsAttempt: true }
    case 'file-begin':
      return { kind: 'file', subject: step.file, state: 'running', startsAttempt: true }
    case 'file-end': {
      const state = step.complete ? 'done' : 'failed'
      return { kind: 'file', subject: step.file, state, startsAttempt: false }
    }
    case 'script':
      return { kind: 'script', subject: step.otherSystem ?? '', state: 'done', startsAttempt: true }
    case 'wait':
      return {
        kind: 'script',
        subject: '',
        state: 'failed',
        detail: step.reason,
        ...(step.lacks && { lacks: step.lacks }),
        startsAttempt: true,
      }
    case 'own-disk':
      return { kind: 'disk', subject: '', state: 'done', startsAttempt: true }
    case 'report': {
      const state = step.word === 'system-starts' ? 'done' : 'failed'
      return { kind: 'system', subject: '', state, detail: step.word, startsAttempt: true }
    }
    case 'refused':
      return {
        kind: 'admission',
        subject: '',
        state: 'failed',
        detail: step.code,
        startsAttempt: true,
      }
    default:
      return assertNever(step)
  }
}

const addressChange = (
  client: DhcpClient['kind'],
  state: BootStage['state'],
): StageChange & { readonly kind: 'address' } => ({
  kind: 'address',
  subject: clientNames[client],
  state,
  startsAttempt: true,
})

function belongsToBoot(known: Boot | undefined, change: StageChange, atMs: number): boolean {
  if (change.kind !== 'address') return true
  const { subject, startsAttempt } = change
  if (subject === 'system' && known !== undefined && hasSystemAddress(known)) return false
  // If no DISCOVER came first, this step belongs to a running system that renews its DHCP lease.
  if (!startsAttempt) {
    const stage = known?.stages.findLast((each) => isSameStage(each, change))
    return stage !== undefined && stage.state !== 'done'
  }
  if (subject !== 'system') return true
  if (known === undefined || isSilent(known, atMs)) return false
  // During a slow download, the initramfs requests its address again. The download is still the current stage.
  const { kind, state } = currentStage(known)
  // A machine that got no loader starts a system of its own.
  return kind !== 'unsupported' && (kind !== 'file' || state === 'done')
}

const hasScript = ({ stages }: Boot): boolean =>
  stages.some(({ kind, state }) => (kind === 'script' || kind === 'disk') && state === 'done')

const systemAddress = { kind: 'address', subject: 'system' } as const

/** Only the system's first address is a stage. The initramfs and systemd-networkd both request it again. */
const hasSystemAddress = ({ stages }: Boot): boolean =>
  stages.some(
    (stage) =>
      stage.kind === 'system' || (isSameStage(stage, systemAddress) && stage.state === 'done'),
  )

const isSilent = (boot: Boot, atMs: number): boolean => atMs - lastMsOf(boot) > silentMsMax

export const lastMsOf = ({ stages }: Boot): number =>
  Math.max(...stages.map(({ lastMs }) => lastMs))

/**
 * A DHCP request from the firmware begins a new boot, unless it is a retry. A request from iPXE begins a new boot
 * if iPXE had an address before: in that case, either the machine has restarted and its firmware is iPXE,
 * or iPXE could not load the files and starts over.
 */
function beginsBoot(
  boot: Boot,
  { kind, subject, startsAttempt }: Pick<StageChange, 'kind' | 'subject' | 'startsAttempt'>,
  atMs: number,
): boolean {
  if (kind !== 'address' || !startsAttempt || subject === 'system') return false
  if (isSilent(boot, atMs)) return true
  if (subject === 'iPXE') {
    return boot.stages.some(
      (stage) =>
        stage.kind === 'script' ||
        stage.kind === 'disk' ||
        (isSameStage(stage, { kind, subject }) && stage.state === 'done'),
    )
  }
  return boot.stages.some((stage) => stage.subject !== subject || stage.state === 'done')
}

function withChange(
  stages: readonly BootStage[],
  change: StageChange,
  atMs: number,
): readonly BootStage[] {
  const at = stages.findLastIndex((stage) => isSameStage(stage, change))
  const stage = stages[at]
  const isRepeated = stage !== undefined && (stage.state !== 'done' || !change.startsAttempt)
  if (!isRepeated) return [...stages, newStage(change, atMs)].slice(-stagesMax)
  const tries = stage.tries + (change.startsAttempt ? 1 : 0)
  return stages.with(at, { ...newStage(change, atMs), beganMs: stage.beganMs, tries })
}

const isSameStage = (
  a: Pick<BootStage, 'kind' | 'subject'>,
  b: Pick<BootStage, 'kind' | 'subject'>,
): boolean => a.kind === b.kind && a.subject === b.subject

const newStage = (
  { kind, subject, state, detail = '', lacks }: Omit<StageChange, 'startsAttempt'>,
  atMs: number,
): BootStage => ({
  kind,
  subject,
  state,
  detail,
  ...(lacks && { lacks }),
  beganMs: atMs,
  lastMs: atMs,
  tries: 1,
})

/** Two boot nodes that record the same stage at most this far apart have observed the same broadcast. */
const sameTimeMs = 1000

/**
 * Merges what several boot nodes know of one machine. Each of them receives every DISCOVER, but only one
 * serves a file. A node that was off for a while may have seen only an older boot, or only the end of the current boot.
 */
export function mergeBoots([first, ...others]: readonly [Boot, ...Boot[]]): Boot {
  if (others.length === 0) return first
  const { mac } = first
  let merged: Boot | undefined
  const stages = [first, ...others]
    .flatMap((boot) => boot.stages)
    .toSorted((a, b) => a.beganMs - b.beganMs)
  for (const stage of stages) {
    const at = merged?.stages.findLastIndex((each) => isSameStage(each, stage)) ?? -1
    const known = merged?.stages[at]
    if (merged === undefined || known === undefined || stage.beganMs > known.lastMs + sameTimeMs) {
      // A node that has missed the system's first request has recorded a later one.
      if (merged && isSameStage(stage, systemAddress) && hasSystemAddress(merged)) continue
      const isNew =
        merged === undefined || beginsBoot(merged, { ...stage, startsAttempt: true }, stage.beganMs)
      merged = { mac, stages: [...(isNew ? [] : (merged?.stages ?? [])), stage], earlierEnds: [] }
    } else merged = { ...merged, stages: merged.stages.with(at, mergeStages(known, stage)) }
  }
  const earlierEnds = [first, ...others]
    .map((boot) => boot.earlierEnds)
    .reduce((longest, next) => (next.length > longest.length ? next : longest))
  const platform = [first, ...others]
    .toSorted((a, b) => lastMsOf(b) - lastMsOf(a))
    .find((boot) => boot.platform !== undefined)?.platform
  return { ...(merged ?? first), ...(platform !== undefined && { platform }), earlierEnds }
}

/**
 * Prefers the stage that got further, because it comes from the node that served the machine. The other nodes saw only
 * the request.
 */
function mergeStages(a: BootStage, b: BootStage): BootStage {
  const known = progressOfState[b.state] > progressOfState[a.state] ? b : a
  return {
    ...known,
    beganMs: Math.min(a.beganMs, b.beganMs),
    lastMs: known.state === 'done' ? known.lastMs : Math.max(a.lastMs, b.lastMs),
    tries: Math.max(a.tries, b.tries),
  }
}

const progressOfState: Readonly<Record<BootStage['state'], number>> = {
  failed: 0,
  running: 1,
  done: 2,
}

/**
 * Adds the late stages (`admission` and `member`) from the cluster's records. Also removes what the boot nodes saw
 * before or after this boot.
 */
export function withRecordedStages(
  boot: Boot,
  admission: AdmissionRecord | undefined,
  machine: MachineRecord | undefined,
): Boot {
  if (admission === undefined) return boot
  const beganMs = boot.stages[0]?.beganMs ?? 0
  const recorded = [
    ...admissionStage(admission).filter(({ lastMs }) => lastMs >= beganMs),
    ...memberStage(machine).filter(({ lastMs }) =>
      // A machine that restarts quickly is recorded as lost only after its next boot has begun. So "lost" is shown only
      // if the boot has made no progress since.
      machine?.status !== 'ready'
        ? lastMs > lastMsOf(boot) && !isOutsideCluster(currentStage(boot).kind)
        : lastMs >= beganMs,
    ),
  ]
  const joinedMs = recorded.find(({ state }) => state === 'done')?.lastMs ?? Infinity
  const observed = boot.stages.filter(
    (stage) => stage.beganMs <= joinedMs && (recorded.length === 0 || stage.kind !== 'admission'),
  )
  const lastJoinedMs = Math.max(
    admission.state === 'joined' ? admission.decidedMs : 0,
    machine?.statusSinceMs ?? 0,
  )
  return {
    ...boot,
    stages: [...observed, ...recorded],
    earlierEnds: boot.earlierEnds.filter((end) => end.beganMs > lastJoinedMs),
  }
}

/**
 * Builds a boot from the admission record alone. Use it when a machine waits for admission, but no boot node has
 * recorded its boot.
 */
export const bootFromAdmission = (admission: AdmissionRecord): Boot => ({
  mac: admission.macs[0] ?? '',
  stages: admissionStage(admission),
  earlierEnds: [],
})

function admissionStage(admission: AdmissionRecord): readonly BootStage[] {
  const { state, newKeyRequest, requestedMs, decidedMs } = admission
  const stage = { kind: 'admission', subject: '', detail: '', tries: 1 } as const
  const waitsSinceMs = newKeyRequest?.requestedMs ?? (state === 'pending' ? requestedMs : undefined)
  if (waitsSinceMs !== undefined) {
    return [{ ...stage, state: 'running', beganMs: waitsSinceMs, lastMs: waitsSinceMs }]
  }
  return [{ ...stage, state: 'done', beganMs: requestedMs, lastMs: decidedMs }]
}

function memberStage(machine: MachineRecord | undefined): readonly BootStage[] {
  if (machine === undefined) return []
  const status = statusOf(machine)
  const { statusSinceMs, conditions = [] } = machine
  const subject = status === 'off' || status === 'left' ? status : ''
  const isEngineDown = subject === '' && conditions.some(({ type }) => type === 'EngineReady')
  const state = status === 'lost' ? 'failed' : isEngineDown ? 'running' : 'done'
  const times = { beganMs: statusSinceMs, lastMs: statusSinceMs }
  return [{ kind: 'member', subject, state, detail: '', tries: 1, ...times }]
}

/** The stage that is in progress, or else the stage that finished last. */
export function currentStage({ stages }: Pick<Boot, 'stages'>): BootStage {
  const last = assertPresent(stages.at(-1), 'the last stage of a boot')
  if (last.kind !== 'file') return last
  // The machine downloads files in parallel, and needs them all.
  const files = stages.slice(stages.findLastIndex(({ kind }) => kind !== 'file') + 1)
  return (
    files.findLast(({ state }) => state !== 'done') ??
    files.reduce((latest, file) => (file.lastMs > latest.lastMs ? file : latest))
  )
}

/** The time at which `stage` ended if it is done, and otherwise the time at which it began. */
export const sinceMsOf = ({ state, beganMs, lastMs }: BootStage): number =>
  state === 'done' ? lastMs : beganMs

/** Describes a stage in a phrase such as "waits for admission". */
export function stageText({ kind, subject, state, tries }: BootStage): string {
  const times = tries > 1 && state !== 'done' ? `, ${tries} times` : ''
  const texts = stageTexts(kind, subject)
  return `${texts[state]}${times}`
}

const inEveryState = (text: string) => ({ running: text, done: text, failed: text })

function stageTexts(
  kind: BootStage['kind'],
  subject: string,
): Readonly<Record<BootStage['state'], string>> {
  switch (kind) {
    case 'unsupported':
      return inEveryState(`gets no boot loader for ${subject}`)
    case 'address':
      return {
        running: `${subject} requests an address`,
        done: `${subject} has an address`,
        failed: `${subject} gets no address`,
      }
    case 'file':
      return {
        running: `loads ${subject}`,
        done: `has loaded ${subject}`,
        failed: `has loaded only a part of ${subject}`,
      }
    case 'script':
      return {
        running: 'requests its boot script',
        done: 'has its boot script',
        failed: 'waits for its boot script',
      }
    case 'system':
      return {
        running: 'starts the system',
        done: 'starts the system',
        failed: 'cannot start the system',
      }
    case 'disk':
      return inEveryState('starts from its own disk')
    case 'other-system':
      return inEveryState(`has started ${subject}, which does not join the cluster`)
    case 'admission':
      return { running: 'waits for admission', done: 'is admitted', failed: 'may not join' }
    case 'member':
      if (subject !== '') return inEveryState(subject === 'off' ? 'is off' : 'has left')
      return { running: 'is registered', done: 'is ready', failed: 'is lost' }
    default:
      return assertNever(kind)
  }
}
