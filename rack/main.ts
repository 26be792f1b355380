/** The entry point of `dist/jangada-rack`, which runs this file on the pinned Node (`scripts/lib/rack-launcher.mjs`). */
import { systemClock } from '../src/platform/clock.ts'
import { openLog } from '../src/platform/log.ts'
import { StandardOutput } from '../src/platform/standard-output.ts'
import { runRackCli } from './cli.ts'
import * as commands from './commands.ts'
import { binaryFile } from './demo/scripts.ts'

// The first signal does not end the process: `down` finishes its work, and `exec` waits for its program.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => undefined)

const output = new StandardOutput()
const { log } = await openLog({ level: 'warn', descriptor: 2 })
const code = await runRackCli(process.argv.slice(2), {
  commands,
  context: {
    deps: { clock: systemClock(), log },
    print: (line) => void process.stdout.write(`${line}\n`),
  },
  defaultBinary: binaryFile,
  printError: (line) => void process.stderr.write(`${line}\n`),
})
process.exitCode = code === 0 && output.isLost ? 1 : code
