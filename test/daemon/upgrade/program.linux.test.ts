/** Shell scripts take the place of the binary. */
import { createHash } from 'node:crypto'
import { readFile, rm, stat, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { InstalledProgram } from '../../../src/daemon/upgrade/program.ts'
import { watchTrial } from '../../../src/daemon/upgrade/trial.ts'
import { readTrial, writeTrial } from '../../../src/node/upgrade/trial.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'

const script = (version: string): Buffer =>
  Buffer.from(`#!/bin/sh\necho '{"version":"${version}","featureLevel":5}'\n`)
const digestOf = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
const fileOf = (bytes: Uint8Array) => ({ sha256: digestOf(bytes), size: bytes.length })

async function* chunksOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes.subarray(0, 10)
  yield bytes.subarray(10)
}

const old = script('1')
const next = script('2')

async function install(t: Test): Promise<{ program: InstalledProgram; file: string }> {
  const directory = t.testdir({ state: {} })
  const file = path.join(directory, 'jangada')
  await writeFile(file, old, { mode: 0o755 })
  const stateDirectory = path.join(directory, 'state')
  const restart = (): void => undefined
  const program = new InstalledProgram({ file, stateDirectory, restart, runningFile: file })
  return { program, file }
}

t.test('a new binary replaces the running binary, which is kept as a backup', async (t) => {
  const { program, file } = await install(t)
  t.same(await program.stage(chunksOf(next), fileOf(next)), { version: '2', featureLevel: 5 })
  t.same(await readFile(file), old, 'nothing has changed yet')
  await program.activate()
  t.same(await readFile(file), next)
  t.equal((await stat(file)).mode & 0o777, 0o755)
  t.ok(await program.find(digestOf(old)), 'the earlier binary is still there')
})

t.test('a file that is damaged, or that does not run here, leaves nothing behind', async (t) => {
  const { program, file } = await install(t)
  const other = { ...fileOf(next), sha256: digestOf(old) }
  await t.rejects(program.stage(chunksOf(next), other), { code: 'JGD_DIGEST_MISMATCH' })
  const useless = Buffer.from('#!/bin/sh\nexit 1\n# and more text\n')
  await t.rejects(program.stage(chunksOf(useless), fileOf(useless)), { code: 'JGD_COMMAND_FAILED' })
  for (const suffix of ['new', 'part']) await t.rejects(stat(`${file}.${suffix}`))
})

t.test('the watchdog outlasts a time in which it cannot read the trial', async (t) => {
  const { program, file } = await install(t)
  const stateDirectory = path.join(path.dirname(file), 'state')
  await program.stage(chunksOf(next), fileOf(next))
  await program.activate()
  const trialFile = path.join(stateDirectory, 'upgrade.json')
  await symlink(t.testdirName, trialFile)
  const watching = t.resolves(watchTrial(stateDirectory, file, 0))
  await setTimeout(200)
  t.same(await readFile(file), next, 'the trial may have been confirmed')
  const trial = { v: 1, sha256: digestOf(next), attempt: 1, state: 'trial', bootId: 'x' } as const
  await writeTrial(directoryDisk(stateDirectory), trial)
  await watching
  t.same(await readFile(file), old)
})

t.test('the previous binary is restored if the new one is not confirmed in time', async (t) => {
  const { program, file } = await install(t)
  const stateDirectory = path.join(path.dirname(file), 'state')
  const disk = directoryDisk(stateDirectory)
  const trial = { v: 1, sha256: digestOf(next), attempt: 1, state: 'trial', bootId: 'x' } as const
  await program.stage(chunksOf(next), fileOf(next))
  await writeTrial(disk, trial)
  await program.activate()
  await watchTrial(stateDirectory, file, 0)
  t.same(await readFile(file), old)
  t.match(await readTrial(disk), { state: 'returned' })

  await program.stage(chunksOf(next), fileOf(next))
  await program.activate()
  await writeTrial(disk, { ...trial, state: 'confirmed' })
  await watchTrial(stateDirectory, file, 0)
  t.same(await readFile(file), next, 'a confirmed binary stays')
})

t.test('a binary is not opened until its bytes are read', async (t) => {
  const { program, file } = await install(t)
  const stored = await program.find(digestOf(old))
  const chunks = stored!.read(0)
  await setTimeout(50)
  await rm(file)
  await t.rejects(Array.fromAsync(chunks), { code: 'ENOENT' })
})
