/**
 * Tests the binary and the system image on a Debian machine without a checkout of the source code. The machine first
 * runs as a single-node cluster and then becomes a boot node. Finally a blank machine joins it. Both are virtual
 * machines on a separate LAN. The blank machine has no disk and boots over the network.
 *
 *     npm run test:long -- without-repository      (as root; ten minutes on an idle computer, over 25 on a slow one)
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import type {
  EventsResponse,
  ImageRow,
  MachinesResponse,
  PendingMachine,
  PublicUnitRow,
  UnitsResponse,
} from '../../../src/node/api/response-schemas.ts'
import type { StatusReport } from '../../../src/node/api/status/response-schemas.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { digestOfFile } from '../../../src/platform/crypto/digest.ts'
import { buildBusyboxImage } from '../../../rack/lifecycle/images.ts'
import { until } from '../../../rack/until.ts'
import { smallImage } from '../../node/assets/small-image.ts'
import { startBlankMachine, type BlankMachine } from '../machines/blank-machine.ts'
import { debianDisk, mediaDirectory, mediaDisk } from '../machines/debian-disk.ts'
import { bootDebian, type DebianMachine, type CommandResult } from '../machines/debian-machine.ts'
import { makeLan } from '../machines/lan.ts'

const repository = path.join(import.meta.dirname, '../../..')
const imageName = 'jangada-image.tar.zst'
const image = path.join(repository, 'dist', imageName)
const media = (name: string): string => path.join(mediaDirectory, name)

/** The time limits are long, because an emulated processor is ten to twenty times slower than a real one. */
const testMsMax = 60 * 60_000
const buildMsMax = 10 * 60_000
const unitsMsMax = 600_000
const importMsMax = 240_000
const bootMsMax = 600_000
const pollMs = 1000

/** A small image for the digest mismatch test, which would take half a minute with the real image. */
const smallFiles = Object.fromEntries(
  ['vmlinuz', 'initrd.img', 'root.squashfs'].map((name) => [name, utf8(`no ${name}`)]),
)

const clock = systemClock()
const directory = mkdtempSync(path.join(tmpdir(), 'without-repository-'))
const consoleOf = (machine: string): string => path.join(directory, `${machine}.console`)
const blankIdentity = {
  mac: '52:54:00:77:00:02',
  uuid: '6a616e67-6164-4a00-8000-000000000002',
} as const

t.setTimeout(testMsMax)
t.teardown(() => rmSync(directory, { recursive: true }))

const lan = await makeLan()
t.teardown(() => lan.remove())
for (const script of ['build.mjs', 'build-image.mjs']) {
  await runCommand(process.execPath, [path.join(repository, 'scripts', script)], {
    timeoutMs: buildMsMax,
  })
}
const { sha256 } = await digestOfFile(image)
const startedMs = clock.monotonicMs()
const host = await bootHost()
t.teardown(() => host.powerOff())
let blank: BlankMachine | undefined
t.teardown(() => blank?.powerOff())
printStep('the Debian machine takes commands')

/** Prints `what` with the seconds since the test began to boot its first machine. */
function printStep(what: string): void {
  const seconds = (clock.monotonicMs() - startedMs) / 1000
  t.comment(`${seconds.toFixed(1).padStart(6)} s  ${what}`)
}

async function bootHost(): Promise<DebianMachine> {
  const disk = await debianDisk('10.77.0.1/24', (step) => t.comment(JSON.stringify(step)))
  const files = {
    jangada: path.join(repository, 'dist/jangada'),
    [imageName]: image,
    'small.tar.zst': (await smallImage(directory, smallFiles)).file,
    examples: path.join(repository, 'examples'),
    // The only image that the examples use. It is copied, because there is no registry on this LAN.
    'busybox.tar': await buildBusyboxImage(directory),
  }
  lan.addTap('debian')
  return bootDebian({
    lan,
    tap: 'debian',
    mac: '52:54:00:77:00:01',
    uuid: '6a616e67-6164-4a00-8000-000000000001',
    disk,
    media: await mediaDisk(directory, files),
    memoryMb: 1536,
    cpus: 2,
    consoleFile: consoleOf('debian'),
  })
}

async function json<T>(command: string): Promise<T> {
  return JSON.parse(await host.runOrThrow(`jangada ${command} --json`)) as T
}

/** Runs the node as a service, with only the binary. `systemctl stop` ends it. */
const startNode = (options: string): Promise<string> =>
  host.runOrThrow(
    'systemd-run --quiet --collect --unit jangada --property KillMode=process ' +
      `--property Restart=always jangada daemon ${options}`,
  )

const readJournal = (): Promise<string> =>
  host.runOrThrow('journalctl --unit jangada --no-pager | tail -n 40')

/**
 * The public status of the node, read with bash alone. Starting the CLI costs an emulated processor two
 * seconds, and a check every second would slow down the node under test.
 */
async function readStatus(): Promise<StatusReport<PublicUnitRow> | undefined> {
  const ask =
    "exec 3<>/dev/tcp/127.0.0.1/7380 && printf 'GET /status HTTP/1.0\\r\\n\\r\\n' >&3 && cat <&3"
  const { code, output } = await host.run(ask)
  const body = output.indexOf('\r\n\r\n')
  if (code !== 0 || body < 0) return undefined
  return JSON.parse(output.slice(body)) as StatusReport<PublicUnitRow>
}

const isMachineReady = async (id: string): Promise<true | undefined> => {
  const { machines = [], leader = null } = (await readStatus()) ?? {}
  const isReady = machines.some((machine) => machine.id === id && machine.status === 'ready')
  return (leader !== null && isReady) || undefined
}

const waitFor = <T>(
  what: string,
  timeoutMs: number,
  check: () => Promise<T | undefined>,
): Promise<T> => until(clock, { what, timeoutMs, pollMs, errorDetails: readJournal }, check)

/** The id and the image of each container that the engine reports as running. */
const containers = async (): Promise<readonly string[]> =>
  (await host.runOrThrow('docker ps --no-trunc --format "{{.ID}} {{.Image}}"'))
    .trim()
    .split('\n')
    .toSorted()

let hostId = ''

await t.test('`jangada init` creates a cluster, and refuses to do it again', async (t) => {
  await host.runOrThrow(`install ${media('jangada')} /usr/local/bin/`)
  const created = await json<{ machineId: string; adminToken: string }>('init')
  hostId = created.machineId
  t.match(created.adminToken, /^A1\./)
  const secondInit = await host.run('jangada init')
  t.equal(secondInit.code, 1)
  t.match(secondInit.output, /JGD_ALREADY_INITIALIZED/, 'a second `init` is refused')
})

await t.test('an image with the wrong digest is not imported', async (t) => {
  const importing = (name: string, digest: string): Promise<CommandResult> =>
    host.run(`jangada boot image import ${media(name)} --sha256 ${digest}`, importMsMax)
  const wrongDigest = await importing('small.tar.zst', '0'.repeat(64))
  t.equal(wrongDigest.code, 1)
  t.match(wrongDigest.output, /JGD_DIGEST_MISMATCH/)
  t.equal((await importing(imageName, sha256)).code, 0)
  printStep('the image is imported')
})

await t.test('`jangada daemon` runs a cluster with one machine', async (t) => {
  await startNode('--metadata disk=ssd')
  await waitFor('the machine is ready and there is a leader', unitsMsMax, () =>
    isMachineReady(hostId),
  )
  const { images } = await json<{ images: readonly ImageRow[] }>('boot image ls')
  t.same(
    images.map((each) => each.sha256),
    [sha256],
    'the node has the imported image',
  )
  printStep('the cluster with one machine runs')
})

await t.test('the example units run', async (t) => {
  await host.runOrThrow(`docker load -i ${media('busybox.tar')}`)
  await host.runOrThrow(
    `sed 's/^MachineID=.*/MachineID=${hostId}/' ${media('examples/only-here.service.in')} >/tmp/only-here.service`,
  )
  const inExamples = (command: string): Promise<string> =>
    host.runOrThrow(`cd ${media('examples')} && jangada ${command}`, unitsMsMax)
  await inExamples('submit ./*.service')
  await inExamples('start /tmp/only-here.service web.service web-cache.service hello@1')
  await inExamples('start --no-block db-a db-b node-agent')
  const started = ['db-a', 'db-b', 'hello@1', 'node-agent', 'only-here', 'web', 'web-cache']
  const units = await waitFor('the examples run', unitsMsMax, async () => {
    const rows = ((await readStatus())?.units ?? []).filter(({ desired }) => desired === 'launched')
    const active = rows.filter((row) => row.active === 'active')
    // db-a and db-b must not run on the same machine, so one of them waits.
    return active.length >= started.length - 1 ? rows : undefined
  })
  const names = (rows: readonly PublicUnitRow[]): string[] =>
    rows.map(({ name }) => name.replace('.service', '')).toSorted()
  const active = units.filter((row) => row.active === 'active')
  t.same(names(units), started)
  const [waiting, ...others] = names(units.filter((row) => row.active !== 'active'))
  t.match(waiting, /^db-[ab]$/, 'one of two conflicting units waits')
  t.same(others, [])
  t.match(
    await host.runOrThrow(`jangada why ${waiting}`),
    /refused.*db-/s,
    '`jangada why` shows the reason',
  )
  t.equal(
    (await containers()).length,
    active.length,
    'the engine runs the same number of containers',
  )
  t.match(await host.runOrThrow('jangada logs hello@1'), /hello 1: hello@1\.service on debian/)
  printStep(`${active.length} units run`)
})

await t.test('a restart with --link keeps all containers running', async (t) => {
  const before = await containers()
  await host.runOrThrow('systemctl stop jangada')
  await startNode('--metadata disk=ssd --link eth0')
  await waitFor('the node is ready again', unitsMsMax, () => isMachineReady(hostId))
  // Network boot becomes ready later than the API, because the node first hashes the files that it serves.
  // Firmware that gets no response in time gives up permanently.
  await waitFor('the node serves blank machines', unitsMsMax, async () => {
    const { code } = await host.run('journalctl --unit jangada | grep -q "network boot is ready"')
    return code === 0 || undefined
  })
  t.same(await containers(), before)
  printStep('restarted with --link eth0')
})

let blankId = ''

await t.test('a blank machine waits for admission, and gets no units until then', async (t) => {
  lan.addTap('p-blank')
  blank = startBlankMachine(lan, {
    ...blankIdentity,
    name: 'blank',
    consoleFile: consoleOf('blank'),
  })
  printStep('the blank machine has power')
  await waitFor(
    'the blank machine waits for admission',
    bootMsMax,
    async () =>
      /waiting to be admitted/.test(readFileSync(consoleOf('blank'), 'utf8')) || undefined,
  )
  const pending = await json<{ machines: readonly PendingMachine[] }>('machines --pending')
  t.equal(pending.machines.length, 1)
  const [waiting] = pending.machines as [PendingMachine]
  blankId = waiting.id
  t.equal(waiting.uuid.toLowerCase(), blankIdentity.uuid)
  t.same(waiting.macs, [blankIdentity.mac])
  t.match(
    readFileSync(consoleOf('blank'), 'utf8'),
    new RegExp(`jangada machine admit ${waiting.id}`),
  )
  const { machines } = await json<MachinesResponse>('machines')
  t.same(
    machines.map(({ id }) => id),
    [hostId],
    'the blank machine does not belong to the cluster yet',
  )
  const { units } = await json<UnitsResponse>('units')
  t.notOk(
    units.some(({ machine }) => machine === blankId),
    'the blank machine has no unit',
  )
  printStep('the blank machine waits for admission')
})

await t.test('an admitted machine becomes ready and gets units', async (t) => {
  await host.runOrThrow(`jangada machine admit ${blankId}`)
  await waitFor('the blank machine is ready', bootMsMax, () => isMachineReady(blankId))
  printStep('the blank machine is admitted and ready')
  // There is no registry, so the machine copies the image from the host.
  const runningUnits = await waitFor('the machine runs units', unitsMsMax, async () => {
    const { units } = await json<UnitsResponse>('units')
    const rows = units.filter(({ machine, active }) => machine === blankId && active === 'active')
    return rows.length === 2 ? rows : undefined
  })
  const [waitingUnit, agent] = runningUnits.toSorted((a, b) => a.name.localeCompare(b.name))
  t.equal(agent?.name, 'node-agent.service', 'the machine gets the global unit')
  t.match(waitingUnit?.name, /^db-[ab]\.service$/, 'the machine gets the waiting unit')
  for (const { name, active, sub, message } of runningUnits) {
    printStep(`${name} on the blank machine: ${active} (${sub}): ${message}`)
  }
})

await t.test('after a power cut, the blank machine rejoins without a new admission', async (t) => {
  await blank?.powerOff()
  await waitFor('the blank machine counts as lost', unitsMsMax, async () =>
    (await isMachineReady(blankId)) === true ? undefined : true,
  )
  printStep('the blank machine has no power and is declared lost')
  blank = startBlankMachine(lan, {
    ...blankIdentity,
    name: 'blank',
    consoleFile: consoleOf('blank-2'),
  })
  await waitFor('the blank machine is ready again', bootMsMax, () => isMachineReady(blankId))
  printStep('the blank machine is ready again')
  const { events } = await json<EventsResponse>('events')
  const approvals = events.filter(({ kind }) => kind === 'machine.approved')
  t.equal(approvals.length, 1, 'there was only one admission')
})
