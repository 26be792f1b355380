/**
 * The bug: Docker 20.10.24 refused for ever to remove a volume of the pool whose container had outlived a restart of the
 * engine. An import or a restore then never ended, and the service stayed down.
 */
import t from 'tap'
import { projectOn } from '../../scenarios/compose-fixture.ts'
import { startRack, waitFor } from '../../scenarios/rack-fixture.ts'
import { directoryOf, runOn, waitForCopy, waitForUser } from '../../scenarios/volume-fixture.ts'

t.setTimeout(600_000)

const rack = await startRack(t, { hosts: 2, cluster: { workers: ['n2'] } })
const project = projectOn(rack, 'shop')
const volume = 'shop_data'

await project.write(
  'compose.yaml',
  `services:
  db: {image: "busybox:jangada", restart: always, init: true, command: sleep 1d, volumes: [data:/data]}
  other: {image: "busybox:jangada", restart: always, init: true, command: sleep 1d, deploy: {mode: global}}
volumes:
  data: {x-copies: 2}
`,
)
await project.run('jangada compose up')
const owner = (await waitForCopy(rack, volume)) === 'n1' ? 'n2' : 'n1'
await waitForUser(rack, owner, volume)
const otherContainer = () =>
  runOn(rack, owner, 'docker inspect -f "{{.State.StartedAt}}" $(docker ps -qf name=other)')
const before = await otherContainer()

await t.test('an import ends after the engine has crashed under its container', async (t) => {
  await runOn(
    rack,
    owner,
    'systemctl kill --kill-who=main --signal=KILL docker; systemctl restart docker',
  )
  await waitFor(rack, 'the node uses the engine again', async () => {
    return (await project.shell('jangada compose exec -T db true')).code === 0
  })
  await project.run('echo imported >file; tar -cf data.tar file')
  await project.run(`timeout 180 jangada volume import ${volume} data.tar`)

  await waitForUser(rack, owner, volume)
  t.equal(
    await runOn(rack, owner, 'cat "$1/file"', await directoryOf(rack, owner, volume)),
    'imported\n',
  )
  t.equal(await otherContainer(), before, 'other containers keep running')
  const version = await runOn(rack, owner, 'docker info --format "{{.ServerVersion}}"')
  t.equal(
    (await project.run('jangada events')).includes('shop_data, and was restarted'),
    version.startsWith('20.10.'),
    'only an engine with the fault is restarted',
  )
})
