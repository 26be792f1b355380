/** Looks for what a node needs of its machine. Changes nothing, and never rejects. */
import { once } from 'node:events'
import { access, constants, readFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import path from 'node:path'
import { gunzipSync } from 'node:zlib'
import { runCommand } from '../commands.ts'

const read = (file: string): Promise<string | undefined> =>
  readFile(file, 'utf8').catch(() => undefined)

/**
 * The options that are neither built in nor modules. Empty if the kernel's configuration is not at hand. The modules
 * themselves tell nothing, because jangada.service hides them. `root`: where this process sees the machine's `/`.
 */
export async function missingKernelOptions<Option extends string>(
  root: string,
  release: string,
  options: readonly Option[],
): Promise<Option[]> {
  const config =
    (await read(path.join(root, `boot/config-${release}`))) ??
    (await readFile(path.join(root, 'proc/config.gz'))
      .then((bytes) => gunzipSync(bytes).toString())
      .catch(() => undefined))
  if (config === undefined) return []
  return options.filter((option) => !new RegExp(`^CONFIG_${option}=[ym]$`, 'm').test(config))
}

export async function missingControllers<Name extends string>(
  root: string,
  names: readonly Name[],
): Promise<Name[]> {
  const version2 = await read(path.join(root, 'sys/fs/cgroup/cgroup.controllers'))
  // The last column of version 1 is `enabled`.
  const enabled: readonly string[] | null | undefined =
    version2?.split(/\s/) ??
    (await read(path.join(root, 'proc/cgroups')))?.match(/^\w+(?=.*\t1$)/gm)
  return names.filter((name) => enabled?.includes(name) !== true)
}

export async function isPortTaken(port: number): Promise<boolean> {
  const server = createServer((socket) => socket.destroy())
  try {
    await once(server.listen({ host: '0.0.0.0', port }), 'listening')
    await once(server.close(), 'close')
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EADDRINUSE'
  }
}

/** What the kernel says, whichever NTP client runs. Undefined without systemd. */
export const isClockSynchronised = (): Promise<boolean | undefined> =>
  runCommand('timedatectl', ['show', '--value', '--property=NTPSynchronized'], {
    timeoutMs: 3000,
  }).then(
    (answer) => answer.trim() !== 'no',
    () => undefined,
  )

/** Whether this process can write to `directory` or, if that is missing, to its nearest ancestor. */
export async function findDirectory(
  directory: string,
): Promise<{ readonly path: string; readonly isWritable: boolean }> {
  try {
    await access(directory, constants.W_OK)
    return { path: directory, isWritable: true }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return findDirectory(path.dirname(directory))
    return { path: directory, isWritable: false }
  }
}
