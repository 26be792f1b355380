/**
 * `node test/conformance/main.ts raft DIR` runs the scripts of etcd-io/raft in DIR. It prints the
 * differences, then the number of passed and failed commands. The exit code is 0 when all commands
 * passed, 1 when a command failed or no command was found, and 2 for wrong arguments.
 */
import { describeError } from '../../src/base/errors.ts'
import { runRaftSuite } from './raft.ts'

const [suite, directory, ...rest] = process.argv.slice(2)
if (suite !== 'raft' || directory === undefined || rest.length > 0) {
  process.stderr.write('usage: node test/conformance/main.ts raft DIR\n')
  process.exitCode = 2
} else {
  const { files, passed, failures } = await runRaftSuite(directory).catch((error: unknown) => {
    process.stderr.write(`cannot read the scripts: ${describeError(error)}\n`)
    return { files: 0, passed: 0, failures: [] }
  })
  for (const failure of failures) process.stdout.write(`${failure}\n\n`)
  process.stdout.write(`${files} files: ${passed} passed, ${failures.length} failed\n`)
  if (passed + failures.length === 0) process.stderr.write(`there are no scripts in ${directory}\n`)
  process.exitCode = failures.length > 0 || passed === 0 ? 1 : 0
}
