/** Reads facts about the containerd behind this machine's Docker engine. The engine's API reports none of them. */
import { readdir, readFile } from 'node:fs/promises'
import path from 'node:path'

const defaultConfigFile = '/etc/containerd/config.toml'
const defaultDataDirectory = '/var/lib/containerd'
/** CAP_SYS_RESOURCE, as a bit of `CapEff` in `/proc/PID/status`. */
const mayRaiseLimits = 1n << 24n
/** The `uid_map` of the initial user namespace. In any other, no capability lets a process raise a hard limit. */
const allUsers = /^\s*0\s+0\s+4294967295\s*$/

export interface ContainerdFacts {
  /** Its `root`. The images are there if the engine uses containerd's image store. */
  readonly dataDirectory: string
  /** The highest limit of open files that it can give a container. With a higher one, the container does not start. */
  readonly openFilesMax: number
}

/** Resolves with an empty text if the file cannot be read. */
type Read = (file: string) => Promise<string>

/**
 * `root` is the path at which this process sees the engine's `/` directory. If containerd is down or hidden from this
 * process, the facts are those of the default configuration file and of this process's own limit. Never rejects.
 */
export async function readContainerdFacts(root: string): Promise<ContainerdFacts> {
  const read: Read = (file) => readFile(path.join(root, file), 'utf8').catch(() => '')
  const pid = await findContainerd(root, read)
  if (pid === undefined) {
    return {
      dataDirectory: await dataDirectoryOf([], read),
      openFilesMax: hardLimitIn(await readFile('/proc/self/limits', 'utf8').catch(() => '')),
    }
  }
  const words = (await read(`proc/${pid}/cmdline`)).split('\0')
  return {
    dataDirectory: await dataDirectoryOf(words, read),
    openFilesMax: await openFilesMaxOf(pid, read),
  }
}

/**
 * dockerd starts a containerd of its own, or uses the machine's service. A containerd with another parent belongs to
 * another program, or runs in a container.
 */
async function findContainerd(root: string, read: Read): Promise<string | undefined> {
  const ownPid = (await read('run/docker/containerd/containerd.pid')).trim()
  const isContainerd = (status: string): boolean => /^Name:\tcontainerd$/m.test(status)
  if (/^\d+$/.test(ownPid) && isContainerd(await read(`proc/${ownPid}/status`))) return ownPid
  const entries = await readdir(path.join(root, 'proc')).catch(() => [])
  for (const pid of entries.filter((name) => /^\d+$/.test(name))) {
    const status = await read(`proc/${pid}/status`)
    if (isContainerd(status) && /^PPid:\t1$/m.test(status)) return pid
  }
  return undefined
}

/** `words` is containerd's command line. */
async function dataDirectoryOf(words: readonly string[], read: Read): Promise<string> {
  const flag = (name: string): string | undefined =>
    new RegExp(`\0--?(?:${name})[=\0]([^\0]+)`).exec(words.join('\0'))?.[1]
  const config = await read(flag('config|c') ?? defaultConfigFile)
  // Plug-ins have keys of the same name, in the tables that follow.
  const [topLevel = ''] = config.split(/^\s*\[/m)
  const configured = /^\s*root\s*=\s*["']([^"'\n]+)["']/m.exec(topLevel)?.[1]
  return flag('root') ?? configured ?? defaultDataDirectory
}

async function openFilesMaxOf(pid: string, read: Read): Promise<number> {
  const capabilities = /^CapEff:\t([0-9a-f]+)$/m.exec(await read(`proc/${pid}/status`))?.[1] ?? '0'
  const mayRaise =
    (BigInt(`0x${capabilities}`) & mayRaiseLimits) !== 0n &&
    allUsers.test(await read(`proc/${pid}/uid_map`))
  const kernelMax = Number(await read('proc/sys/fs/nr_open')) || Infinity
  return mayRaise ? kernelMax : Math.min(kernelMax, hardLimitIn(await read(`proc/${pid}/limits`)))
}

/** `limits` is the text of `/proc/PID/limits`. */
const hardLimitIn = (limits: string): number =>
  Number(/^Max open files +\S+ +(\d+)/m.exec(limits)?.[1] ?? Infinity)
