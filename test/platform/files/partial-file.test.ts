/** Commands that are interrupted while they write a file. */
import { type ChildProcess, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { open, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { startProgram } from '../../tools/cli/program.ts'

t.setTimeout(120_000)

function makeDirectory(t: Test): string {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-partial-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  return directory
}

const outputsIn = (directory: string): string[] =>
  readdirSync(directory).filter((name) => name.startsWith('out'))

async function untilWriting(directory: string, child: ChildProcess): Promise<void> {
  while (outputsIn(directory).length === 0 && child.exitCode === null) await sleep(10)
}

/** Sends the signals while the process is stopped with SIGSTOP, so that it cannot clean up between two of them. */
function send(child: ChildProcess, signals: readonly NodeJS.Signals[]): void {
  for (const signal of ['SIGSTOP', ...signals, 'SIGCONT'] as const) child.kill(signal)
}

for (const signals of [['SIGTERM'], ['SIGINT', 'SIGTERM']] as const) {
  t.test(`"snapshot save" leaves no file after ${signals.join(' and ')}`, async (t) => {
    const directory = makeDirectory(t)
    const server = createServer((_request, response) => void response.write('the first piece'))
    t.teardown(() => server.close())
    await once(server.listen(`${directory}/s.sock`), 'listening')
    const line = `cluster snapshot save out --endpoint unix://${directory}/s.sock`
    const { child, ended } = startProgram(t, directory, line)
    await untilWriting(directory, child)
    send(child, signals)
    t.match(await ended, { code: 130 })
    t.strictSame(outputsIn(directory), [])
  })

  t.test(`"image pack" leaves no file after ${signals.join(' and ')}`, async (t) => {
    const directory = makeDirectory(t)
    const kernel = Buffer.alloc(0x400)
    kernel.write('HdrS', 0x202)
    writeFileSync(`${directory}/kernel`, kernel)
    // The command reads its input twice: for the checksum, and for the archive. The pipe blocks the second read.
    const pipe = `${directory}/pipe`
    execFileSync('mkfifo', [pipe])
    const line = 'boot image pack --name rescue --kernel kernel --initramfs pipe -o out'
    const { child, ended } = startProgram(t, directory, line)
    await writeFile(pipe, 'initramfs')
    await untilWriting(directory, child)
    const writer = await open(pipe, 'w')
    send(child, signals)
    // The command may have closed the pipe already.
    await writer.write('initramfs').catch(() => undefined)
    await writer.close()
    t.match(await ended, { code: 130 })
    t.strictSame(outputsIn(directory), [])
  })
}
