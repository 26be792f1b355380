/**
 * Decides whether a boot is stuck, and gives the usual cause and the remedy. `docs/how-to/boot-problems.md` shows `problemRules` as a
 * table, and a test compares the two.
 */
import { type Boot, type BootStage, currentStage, kernelFiles, sinceMsOf } from './boot.ts'

export interface BootProblem {
  /** The phrase that completes "the machine …" in the table of docs/how-to/boot-problems.md. */
  readonly symptom: string
  readonly cause: string
  /** The operator's next step. Commands are in double quotes. */
  readonly remedy: string
}

interface ProblemRule extends BootProblem {
  readonly matches: (stage: BootStage) => boolean
  /** The stage is a problem only when it lasts this long. */
  readonly afterSeconds: number
}

const isAddress = (stage: BootStage, state: BootStage['state'], subject: string): boolean =>
  stage.kind === 'address' && stage.state === state && stage.subject === subject

const hasFailed = (stage: BootStage, kind: BootStage['kind'], ...details: string[]): boolean =>
  stage.kind === kind &&
  stage.state === 'failed' &&
  (details.length === 0 || details.includes(stage.detail))

const isFile = (stage: BootStage, names: readonly string[]): boolean =>
  stage.kind === 'file' && names.includes(stage.subject.replace(/\.zst$/, ''))
/** GRUB loads this file when it has started. */
const grubConfig = 'grub/grub.cfg'
const isLoader = (stage: BootStage): boolean =>
  stage.kind === 'file' && /\.(kpxe|efi)$/.test(stage.subject)
/** The root image and the `jangada` binary, or any file of another system. */
const isSystemFile = (stage: BootStage): boolean =>
  stage.kind === 'file' && !isLoader(stage) && !isFile(stage, [...kernelFiles, grubConfig])

const temporaryCodes = ['JGD_NO_QUORUM', 'JGD_NOT_LEADER', 'JGD_OUTCOME_UNKNOWN', 'JGD_UNREACHABLE']

/** The first rule that matches applies. */
export const problemRules: readonly ProblemRule[] = [
  {
    symptom: 'gets no boot loader for its platform',
    cause:
      'Jangada boots only x86-64 processors with BIOS or 64-bit UEFI, and arm64 with UEFI or U-Boot',
    remedy:
      'on such a processor, change the boot mode in the firmware; otherwise switch off its network boot',
    matches: (stage) => stage.kind === 'unsupported',
    afterSeconds: 0,
  },
  {
    symptom: 'requests an address again and again, and takes none',
    cause: 'another DHCP server answers on the link, or the switch port does not forward yet',
    remedy:
      'let the other server assign the addresses: "jangada boot subnet set SUBNET dhcp=proxy"; or enable port fast on the switch',
    matches: (stage) =>
      hasFailed(stage, 'address', 'JGD_FOREIGN_DHCP') ||
      (stage.kind === 'address' && stage.state === 'running'),
    // Firmware sends four requests in this time, and then gives up.
    afterSeconds: 30,
  },
  {
    symptom: 'gets no address: `JGD_POOL_FULL`',
    cause:
      'the range has no free address, or machines that are not admitted have used up their share of it',
    remedy:
      'admit them: "jangada machines --pending"; or widen the range: "jangada boot subnet set SUBNET range=FIRST-LAST"',
    matches: (stage) => hasFailed(stage, 'address', 'JGD_POOL_FULL'),
    afterSeconds: 0,
  },
  {
    symptom: 'gets no address',
    cause: 'the machine is new, and the boot node cannot reach a quorum to record its address',
    remedy: 'see "jangada status"; the machine asks again',
    matches: (stage) => hasFailed(stage, 'address'),
    afterSeconds: 0,
  },
  {
    symptom: 'has an address, but loads no boot loader',
    cause: 'a firewall drops port 69/udp (TFTP) or 7380/tcp (HTTP) of the boot node',
    remedy: 'open these ports for the boot link',
    matches: (stage) => isAddress(stage, 'done', 'firmware'),
    afterSeconds: 30,
  },
  {
    symptom: 'loads only a part of its boot loader',
    cause: 'the link loses packets, or does not forward packets of 1500 bytes',
    remedy: 'check the cable and the MTU of the link',
    matches: (stage) => isLoader(stage) && stage.state !== 'done',
    afterSeconds: 60,
  },
  {
    symptom: 'has loaded its boot loader, but does not start it',
    cause:
      "Secure Boot is on, and the firmware does not trust Microsoft's certificate for other vendors",
    remedy:
      'allow the "Microsoft UEFI CA" or "3rd party CA" in the firmware, or switch off Secure Boot',
    matches: isLoader,
    afterSeconds: 60,
  },
  {
    symptom: 'has started its boot loader, but requests no boot script',
    cause: 'a firewall drops port 7380/tcp of the boot node',
    remedy: 'open this port for the boot link',
    matches: (stage) => isAddress(stage, 'done', 'iPXE') || isFile(stage, [grubConfig]),
    afterSeconds: 30,
  },
  {
    symptom: 'waits for its boot script: no system image',
    cause:
      'the cluster has no system image for its architecture, or the boot node is still copying it',
    remedy: 'see "jangada boot image ls"; import one with "jangada boot image import"',
    matches: (stage) => hasFailed(stage, 'script') && stage.lacks === 'image',
    afterSeconds: 0,
  },
  {
    symptom: 'waits for its boot script: no binary for its architecture',
    cause: 'the cluster has not stored this binary, or the boot node is still copying it',
    remedy: 'store the binary of this release: "jangada cluster upgrade FILE"',
    matches: (stage) => hasFailed(stage, 'script') && stage.lacks === 'binary',
    afterSeconds: 0,
  },
  {
    symptom: 'waits for its boot script: no boot nonce',
    cause: 'the boot node cannot reach a voter',
    remedy: 'see "jangada status"; the machine asks again',
    matches: (stage) => hasFailed(stage, 'script') && stage.lacks === 'nonce',
    afterSeconds: 0,
  },
  {
    symptom: 'waits for its boot script for another reason',
    cause: 'the boot node has just started, or another node has just bound the address',
    remedy: 'nothing: the machine asks again',
    matches: (stage) => hasFailed(stage, 'script'),
    afterSeconds: 30,
  },
  {
    symptom: 'does not finish loading the kernel and the initramfs',
    cause: 'the boot node has stopped, or the network loses packets',
    remedy: 'nothing: the machine finds a node that runs, and tries again',
    matches: (stage) =>
      stage.kind === 'script' || (isFile(stage, kernelFiles) && stage.state !== 'done'),
    afterSeconds: 60,
  },
  {
    symptom: 'has loaded the kernel, but not the initramfs',
    cause:
      'Secure Boot is on, and either the kernel is not signed, or the firmware does not try its own network boot after iPXE exits',
    remedy: 'enable PXE or HTTP boot in the firmware, or switch off Secure Boot',
    matches: (stage) => isFile(stage, ['vmlinuz']),
    afterSeconds: 60,
  },
  {
    symptom: 'has loaded the kernel, but requests no address',
    cause:
      'the image has no driver for the network card, the switch port does not forward yet, or the machine has changed to a VLAN that the boot node does not serve',
    remedy: 'read the console; enable port fast on the switch; make the VLAN a boot link too',
    matches: (stage) => isFile(stage, kernelFiles),
    afterSeconds: 60,
  },
  {
    symptom: 'does not finish loading the system',
    cause: 'the network is slow, or loses packets',
    remedy: 'check the cable; start fewer machines at the same time',
    matches: (stage) => isSystemFile(stage) && stage.state !== 'done',
    afterSeconds: 300,
  },
  {
    symptom: 'cannot start the system: not enough memory',
    cause: 'the whole system is in memory, and needs at least 1 GB',
    remedy: 'give the machine more memory',
    matches: (stage) => hasFailed(stage, 'system', 'no-memory'),
    afterSeconds: 0,
  },
  {
    symptom: 'cannot start the system: damaged or missing files',
    cause: 'the network has damaged the files, or the boot node has stopped',
    remedy: 'nothing: the machine restarts and tries again. If it repeats, read the console',
    matches: (stage) => hasFailed(stage, 'system'),
    afterSeconds: 0,
  },
  {
    symptom: 'starts the system, but does not ask to join',
    cause: 'the machine does not reach port 7381/tcp of the nodes, or its system has failed',
    remedy: 'open this port for the boot link; read the console',
    matches: (stage) =>
      stage.kind === 'system' || stage.kind === 'file' || isAddress(stage, 'done', 'system'),
    afterSeconds: 120,
  },
  {
    symptom: 'starts from its own disk again and again',
    cause: 'its profile tells it to start from its disk, but no disk has a bootable system',
    remedy: 'see "jangada boot profile show MACHINE", and the console of the machine',
    matches: (stage) => stage.kind === 'disk',
    // Only a problem when earlier boots have ended in the same way.
    afterSeconds: Infinity,
  },
  {
    symptom: 'starts another system again and again',
    cause: 'that system stops or reboots within minutes',
    remedy: 'read the console of the machine',
    matches: (stage) => stage.kind === 'other-system',
    afterSeconds: Infinity,
  },
  {
    symptom: 'waits for admission',
    cause: 'an operator has to admit the machine',
    remedy:
      'compare its key with "jangada machines --pending", then run "jangada machine admit MACHINE"; add --disk to let a new machine use an empty disk and vote',
    matches: (stage) => stage.kind === 'admission' && stage.state === 'running',
    afterSeconds: 0,
  },
  {
    symptom: 'may not join: `JGD_MACHINE_LIVE`',
    cause: "the cluster still counts the machine's earlier run as ready",
    remedy: 'wait until the machine is lost',
    matches: (stage) => hasFailed(stage, 'admission', 'JGD_MACHINE_LIVE'),
    afterSeconds: 0,
  },
  {
    symptom: 'may not join: `JGD_NONCE_INVALID`',
    cause:
      'the boot took more than ten minutes, the CA was rotated, or the machine now uses another address',
    remedy: 'wait: a new machine restarts by itself after a minute',
    matches: (stage) => hasFailed(stage, 'admission', 'JGD_NONCE_INVALID'),
    afterSeconds: 0,
  },
  {
    symptom: 'may not join: `JGD_NONCE_REUSED`',
    cause: "a second key used the machine's nonce",
    remedy: 'check which machines are on the link',
    matches: (stage) => hasFailed(stage, 'admission', 'JGD_NONCE_REUSED'),
    afterSeconds: 0,
  },
  {
    symptom: 'cannot join yet: `JGD_NO_QUORUM`',
    cause: 'the nodes that the machine asks reach no quorum',
    remedy: 'see "jangada status"; the machine asks again',
    matches: (stage) => hasFailed(stage, 'admission', ...temporaryCodes),
    afterSeconds: 0,
  },
  {
    symptom: 'may not join, with another code',
    cause: 'the cluster refused the machine',
    remedy: 'see "jangada events" for the reason',
    matches: (stage) => hasFailed(stage, 'admission'),
    afterSeconds: 0,
  },
  {
    symptom: 'is admitted, but does not register',
    cause: 'the machine does not reach port 7382/tcp of the members',
    remedy: 'open this port between all machines',
    matches: (stage) => stage.kind === 'admission',
    afterSeconds: 60,
  },
  {
    symptom: 'is registered, but runs no units',
    cause: 'its container engine does not answer',
    remedy: 'see "jangada machines" for its conditions',
    matches: (stage) => stage.kind === 'member' && stage.state === 'running',
    afterSeconds: 60,
  },
  {
    symptom: 'was ready, and is lost',
    cause: 'the machine is off or hangs, or the network is interrupted',
    remedy: 'restart it if it hangs, or switch it on: "jangada machine power on MACHINE"',
    matches: (stage) => hasFailed(stage, 'member'),
    afterSeconds: 0,
  },
]

/** A reboot loop is reported after this many consecutive boots that did not end with a ready machine. */
const failedBootsMin = 2

/** Undefined while the boot makes progress, and when the machine is ready. */
export function findProblem(boot: Boot, nowMs: number): BootProblem | undefined {
  const current = currentStage(boot)
  const currentProblem = problemOf(current, nowMs - sinceMsOf(current))
  const lastEnd = boot.earlierEnds.at(-1)
  if (currentProblem !== undefined || current.kind === 'member' || lastEnd === undefined)
    return currentProblem
  // A machine in a reboot loop is never in one stage for long, so diagnose the stage in which its last boot ended.
  return boot.earlierEnds.length < failedBootsMin ? undefined : problemOf(lastEnd, Infinity)
}

function problemOf(stage: BootStage, forMs: number): BootProblem | undefined {
  const rule = problemRules.find(({ matches }) => matches(stage))
  return rule !== undefined && forMs >= rule.afterSeconds * 1000 ? rule : undefined
}
