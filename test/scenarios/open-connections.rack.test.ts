/** A client keeps an idle connection to a virtual address, and the server's machine loses power. */
import t from 'tap'
import { projectOn, serviceDefaults } from './compose-fixture.ts'
import { startRack, waitFor } from './rack-fixture.ts'

t.setTimeout(600_000)

const rack = await startRack(t, { hosts: 2, cluster: { workers: ['n2'] } })
const shop = projectOn(rack, 'shop', 'n1')
const on = (host: string): string => `placement: {constraints: [node.hostname == ${host}]}`
const composeFile = `services:
  db: {${serviceDefaults}, command: "nc -ll -p 5432 -e cat", deploy: {${on('n2')}}}
  app: {${serviceDefaults}, deploy: {${on('n1')}},
    command: "sh -c 'while sleep 1; do nc db 5432 -e sh -c \\"echo hello; cat >>/tmp/log\\"; echo ended >>/tmp/log; done'"}`

const log = async (): Promise<string> =>
  (await shop.shell('docker exec $(docker ps -qf name=shop-app) cat /tmp/log')).stdout

await t.test('an idle connection to a dead machine does not hang', async (t) => {
  await shop.write('compose.yaml', composeFile)
  await shop.run('jangada compose up')
  await waitFor(rack, 'the client is connected', async () => (await log()).endsWith('hello\n'))
  await rack.powerOff('n2')
  t.match(await log(), /hello\n$/, 'a short loss resets nothing')
  await waitFor(rack, 'the connection has ended', async () => (await log()).endsWith('ended\n'))
})
