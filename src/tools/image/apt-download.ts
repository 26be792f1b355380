/** Downloads Debian packages without installing them. */
import path from 'node:path'
import { makeDirectories, namesIn, writeText } from '../../platform/files/file-tree.ts'
import { runTool } from './run-tool.ts'

/**
 * Downloads the named packages into `directory`, and returns the paths of their files. `sources` has the format of
 * sources.list(5). apt uses a separate state directory, so the configuration of this machine does not change. Rejects
 * with `JGD_COMMAND_FAILED`.
 */
export async function downloadPackages(
  directory: string,
  names: readonly string[],
  sources: readonly string[],
): Promise<readonly string[]> {
  const archives = path.join(directory, 'archives')
  for (const name of ['state/lists/partial', 'cache/archives/partial', 'archives']) {
    await makeDirectories(path.join(directory, name))
  }
  const list = path.join(directory, 'sources.list')
  await writeText(list, `${sources.join('\n')}\n`)
  const settings = [
    `Dir::Etc::SourceList=${list}`,
    'Dir::Etc::SourceParts=/dev/null',
    `Dir::State=${directory}/state`,
    'Dir::State::status=/dev/null',
    `Dir::Cache=${directory}/cache`,
    'APT::Sandbox::User=root',
    'APT::Architecture=amd64',
    'Acquire::Retries=5',
  ].flatMap((setting) => ['-o', setting])
  const options = { cwd: archives }
  await runTool('apt-get', [...settings, '-qq', 'update'], options)
  await runTool('apt-get', [...settings, '-qq', 'download', ...names], options)
  return (await namesIn(archives)).map((name) => path.join(archives, name))
}
