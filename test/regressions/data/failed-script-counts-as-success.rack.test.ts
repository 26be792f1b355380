/**
 * If D-Bus restarts, systemd-run 252 stops waiting for its service, and exits with 0. A script that failed afterwards
 * counted as successful, so a volume could be installed with a part of its files.
 */
import t from 'tap'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { rackDependencies } from '../../rack/dependencies.ts'

t.setTimeout(300_000)

const deps = rackDependencies()
const name = `d${process.pid}`
t.teardown(() => rackDown(deps, { name }))
const rack = await rackUp(deps, { name, hosts: 1 })

const program = `
  import { streamScript } from '${import.meta.resolve('../../../src/platform/volumes/scripts.ts')}'
  const stop = new AbortController()
  async function* endless() {
    for (;;) yield new Uint8Array(65536)
  }
  const input = process.argv[1].endsWith('cat >/dev/null') ? endless() : undefined
  try {
    const script = { what: 'run', text: process.argv[1], args: [], input, signal: stop.signal }
    for await (const _ of streamScript(script)) stop.abort()
    console.log('success')
  } catch (error) {
    console.log(error.name === 'AbortError' ? 'aborted' : error.code)
  }`

/** Runs the script without CAP_SYS_ADMIN, like a node. Any output aborts it. `cat` gets an endless input. */
async function outcomeAfterRestart(text: string): Promise<string> {
  const node = [process.execPath, '--input-type=module', '--eval', program]
  const script = `sleep 1; systemctl restart dbus; sleep 1; ${text}`
  const command = ['setpriv', '--bounding-set=-sys_admin', ...node, script]
  return (await rack.sh('n1', command, { timeoutMs: 60_000 })).trim()
}

await t.test('a script during which D-Bus restarts', async (t) => {
  t.equal(await outcomeAfterRestart('exit 7'), 'JGD_COMMAND_FAILED', 'can fail')
  t.equal(await outcomeAfterRestart('true'), 'success', 'can succeed')
  t.equal(await outcomeAfterRestart('cat >/dev/null'), 'JGD_COMMAND_FAILED', 'needs all its input')
  t.equal(await outcomeAfterRestart('echo; sleep 1000'), 'aborted', 'can be aborted')
})
