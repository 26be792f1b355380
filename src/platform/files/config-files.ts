/** Implements `ports/ConfigFiles` in the directory that the XDG Base Directory Specification defines. */
import { existsSync } from 'node:fs'
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { ConfigFiles } from '../../ports/files/config-files.ts'
import { makeDurablePath, syncDirectory } from './disk.ts'

/** Uses `$XDG_CONFIG_HOME/jangada` or `$HOME/.config/jangada`. If neither variable is set, there are no files. */
export function userConfigFiles(variables: NodeJS.ProcessEnv): ConfigFiles {
  const { XDG_CONFIG_HOME = '', HOME = '' } = variables
  // The specification says that a relative path is ignored.
  const base = [XDG_CONFIG_HOME, path.join(HOME, '.config')].find((each) => path.isAbsolute(each))
  return base === undefined ? noFiles : filesIn(path.join(base, 'jangada'))
}

const noFiles: ConfigFiles = {
  pathOf: (name) => name,
  read: async () => undefined,
  list: async () => [],
  write: () =>
    Promise.reject(
      new JangadaError('JGD_USAGE', 'there is no directory for the settings of this user', {
        hint: 'set HOME or XDG_CONFIG_HOME',
      }),
    ),
  remove: async () => undefined,
}

function filesIn(directory: string): ConfigFiles {
  const pathOf = (name: string): string => path.join(directory, name)
  const fail = (action: string, name: string) => (cause: unknown) => {
    const message = `cannot ${action} ${pathOf(name)}: ${describeError(cause)}`
    throw new JangadaError('JGD_USAGE', message, {
      hint: `check the directory ${directory}`,
      cause,
    })
  }
  const ignoreMissing = (error: NodeJS.ErrnoException): undefined => {
    // After `su`, $HOME may be the home of another user. Treat an inaccessible directory as empty.
    if (error.code === 'ENOENT' || !existsSync(directory)) return undefined
    throw error
  }
  return {
    pathOf,
    read: (name) => readFile(pathOf(name), 'utf8').catch(ignoreMissing).catch(fail('read', name)),
    list: async (folder) => {
      const names = await readdir(pathOf(folder)).catch(ignoreMissing).catch(fail('read', folder))
      return (names ?? []).toSorted()
    },
    write: (name, text) => replaceFile(pathOf(name), text).catch(fail('write', name)),
    remove: (name) => rm(pathOf(name), { force: true }).catch(fail('remove', name)),
  }
}

async function replaceFile(file: string, text: string): Promise<void> {
  await makeDurablePath(path.dirname(file), 0o700)
  const temporary = `${file}.${crypto.randomUUID()}.tmp`
  try {
    await writeFile(temporary, text, { mode: 0o600, flag: 'wx', flush: true })
    await rename(temporary, file)
    await syncDirectory(path.dirname(file))
  } finally {
    await rm(temporary, { force: true })
  }
}
