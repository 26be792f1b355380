/** Reads settings of this machine's Docker engine that its API does not report. */
import { readFile } from 'node:fs/promises'
import path from 'node:path'

export interface EngineSettings {
  /** The command line of `dockerd`, split into arguments; empty when it does not run. */
  readonly daemonArguments: readonly string[]
  /** The text of `daemon.json`; empty when there is no such file. */
  readonly daemonJson: string
}

/** `root` is the path at which this process sees the engine's `/` directory. */
export async function readEngineSettings(root: string): Promise<EngineSettings> {
  const read = (file: string): Promise<string> =>
    readFile(path.join(root, file), 'utf8').catch(() => '')
  const pid = (await read('run/docker.pid')).trim()
  const daemonArguments = /^\d+$/.test(pid) ? (await read(`proc/${pid}/cmdline`)).split('\0') : []
  const at = daemonArguments.findIndex((word) => word.startsWith('--config-file'))
  const configFile =
    daemonArguments[at]?.split('=')[1] ?? (at < 0 ? undefined : daemonArguments[at + 1])
  return { daemonArguments, daemonJson: await read(configFile ?? 'etc/docker/daemon.json') }
}

/** The name servers that the engine gives to all containers that have none of their own. */
export function configuredNameServers({
  daemonArguments,
  daemonJson,
}: EngineSettings): readonly string[] {
  const flags = daemonArguments.join(' ').match(/(?<= --dns[= ])\S+/g) ?? []
  const list = /"dns"\s*:\s*\[([^\]]*)/.exec(daemonJson)?.[1] ?? ''
  return [...flags, ...(list.match(/[^\s",]+/g) ?? [])]
}

export const enablesLiveRestore = ({ daemonArguments, daemonJson }: EngineSettings): boolean =>
  daemonArguments.some((word) => /^--live-restore(=true)?$/.test(word)) ||
  /"live-restore"\s*:\s*true/.test(daemonJson)

/** False if the operator has reserved the sysctls for IP forwarding. */
export const enablesForwarding = ({ daemonArguments, daemonJson }: EngineSettings): boolean =>
  !daemonArguments.includes('--ip-forward=false') && !/"ip-forward"\s*:\s*false/.test(daemonJson)
