/** Deletes tracked connections in a real kernel. */
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { makeNamespace, runIn } from '../../node/boot/namespaces.ts'

const namespace = makeNamespace(t)
const module = import.meta.resolve('../../../src/platform/network/conntrack.ts')

const shell = (script: string): string =>
  execFileSync('ip', ['netns', 'exec', namespace, 'sh', '-ec', script], { encoding: 'utf8' })

function track(count: number, server: string): void {
  const entry = `-A -p tcp -s 192.0.2.1 -d ${server} --dport 80 --state ESTABLISHED -t 600`
  shell(`seq -f '${entry} --sport %g' ${count} | conntrack --load-file - >/dev/null`)
}

/** Starts one deletion for each list of filters, all at once. */
function deleteAtOnce(...batches: (readonly string[])[]) {
  const script = `import { deleteConnections } from '${module}'
    await Promise.all(${JSON.stringify(batches)}.map(deleteConnections))`
  return runIn(namespace, process.execPath, '--input-type=module', '--eval', script)
}

await t.test('a deletion is complete although connections vanish meanwhile', async (t) => {
  track(5000, '192.0.2.2')
  track(1, '192.0.2.3')
  track(1, '192.0.2.4')
  track(1, '192.0.2.5')
  const result = await deleteAtOnce(
    ['-d 192.0.2.2', '-d 192.0.2.3'],
    ['-d 192.0.2.2', '-d 192.0.2.4'],
  )
  t.same(result, { code: 0, output: '' })
  t.same(shell('conntrack -L 2>/dev/null').match(/dst=\S+(?= sport=\d+ dport=80 )/g), [
    'dst=192.0.2.5',
  ])
})

await t.test('a deletion that has timed out deletes nothing later', async (t) => {
  track(5000, '192.0.2.6')
  track(1, '192.0.2.7')
  track(1, '192.0.2.8')
  // Each filter lists the whole table, so conntrack needs many seconds to reach the last one. The clock jumps as soon
  // as the first one has worked.
  const script = `import { spawnSync } from 'node:child_process'
    import { mock } from 'node:test'
    import { deleteConnections } from '${module}'
    mock.timers.enable({ apis: ['setTimeout'] })
    const hasBegun = () => spawnSync('conntrack', ['-L', '-d', '192.0.2.8']).stdout.length === 0
    setInterval(() => hasBegun() && mock.timers.tick(30_000), 100).unref()
    await deleteConnections(['-d 192.0.2.8', ...Array(5000).fill('-d 192.0.2.99'), '-d 192.0.2.7'])`
  const result = await runIn(namespace, process.execPath, '--input-type=module', '--eval', script)
  t.match(result, { code: 1, output: /timed out/ })
  while (execFileSync('ip', ['netns', 'pids', namespace]).length > 0) await sleep(50)
  t.match(shell('conntrack -L -d 192.0.2.7 2>/dev/null'), /ESTABLISHED/)
})

await t.test('any other failure is reported', async (t) => {
  t.match(await deleteAtOnce(['--no-such-option']), { code: 1, output: /JGD_COMMAND_FAILED/ })
})
