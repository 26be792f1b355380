import { readFile } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { rackDown, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import { rackDependencies } from '../rack/dependencies.ts'

t.setTimeout(300_000)

/** The settings with which systemd confines the node. */
async function hardening(): Promise<string[]> {
  const unit = await readFile(new URL('../../systemd/jangada.service', import.meta.url), 'utf8')
  const lines = unit.slice(unit.indexOf('# Hardening'), unit.indexOf('[Install]')).split('\n')
  const settings = lines.filter((line) => /^\w+=/.test(line))
  // On a command line, a second set of capabilities would replace the first.
  const merged = settings.join('\n').replace(/(BoundingSet=.*)\nCapabilityBoundingSet=/, '$1 ')
  return merged.split('\n').map((line) => `--property=${line}`)
}

await t.test('btrfs, tar and Docker, with the rights of the node', async (t) => {
  const deps = rackDependencies()
  const name = `v${process.pid}`
  t.teardown(() => rackDown(deps, { name }))
  const rack = await rackUp(deps, { name, hosts: 1 })
  const { code, stdout, stderr } = await rack.exec(
    'n1',
    [
      ...['systemd-run', '--quiet', '--pipe', '--same-dir', ...(await hardening())],
      ...[process.execPath, path.join(import.meta.dirname, 'real-volume-store.ts')],
    ],
    { timeoutMs: 280_000 },
  )
  t.equal(code, 0, 'fulfils the contract', { stdout, stderr })
})
