/** `jangada compose` against a node whose agents are simulated. `scenarios/compose` uses real engines. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import type { Test } from 'tap'
import type { ApiContext } from '../../../../src/node/api/context.ts'
import { openFile } from '../../../../src/platform/files/file-tree.ts'
import { projectFiles } from '../../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../../src/tools/cli/environment.ts'
import { makeTestCluster, pipedTerminal, simulateAgents } from '../fixture.ts'

/** Sets up a cluster and a directory for the Compose project `shop`. Time passes only while a command sleeps. */
export async function setUpShop(
  t: Test,
  outcome?: Parameters<typeof simulateAgents>[2],
  api: Partial<ApiContext> = {},
) {
  const commands: unknown[] = []
  const { node, jangada, socket } = await makeTestCluster(t, {
    async *unitExec(_target, command) {
      commands.push(command)
      yield { kind: 'exit', code: 0 }
    },
    ...api,
  })
  simulateAgents(t, node, outcome)
  const directory = t.testdir()
  let nowMs = 0
  return {
    node,
    socket,
    commands,
    jangada,
    directory,
    write: (...services: readonly string[]): void => {
      const lines = ['name: shop', 'services:', ...services.map((each) => `  ${each}`)]
      writeFileSync(path.join(directory, 'compose.yaml'), lines.join('\n'))
    },
    compose: (line: string, changes: Partial<CliEnvironment> = {}) =>
      jangada(`compose ${line}`, {
        projectFiles: async () => ({
          ...projectFiles(directory),
          variables: { FROM_SHELL: 'yes' },
        }),
        openFile,
        terminal: pipedTerminal(''),
        monotonicMs: () => nowMs,
        sleep: async (ms) => {
          nowMs += ms
          await new Promise(setImmediate)
        },
        ...changes,
      }),
  }
}

export const web = 'web: {image: "web:1", ports: ["8080:80"]}'
export const db = 'db: {image: "db:1"}'
