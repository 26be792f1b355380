/** Other programs change the kernel's network of a machine with a floating address. n2 is a client outside the cluster. */
import t from 'tap'
import { pageAt, projectOn, serviceDefaults } from './compose-fixture.ts'
import { startRack, waitFor } from './rack-fixture.ts'

const address = '10.77.0.50'
const rack = await startRack(t, { hosts: 2, cluster: { clusterHosts: ['n1'] } })
const project = projectOn(rack, 'shop')
await project.write(
  'compose.yaml',
  `services:
  web: {${serviceDefaults}, command: "httpd -fp 0.0.0.0:80 -h /etc", restart: always,
    ports: ["8080:80"], deploy: {replicas: 2}}`,
)
await project.run(`jangada compose up; jangada address add ${address}`)
const shell = (script: string): Promise<string> => rack.sh('n1', ['sh', '-ec', script])
const page = (): Promise<string> => pageAt(rack, 'n2', `http://${address}:8080/hostname`, /\w/)
await page()

await t.test('a floating address answers again after forwarding was switched off', async (t) => {
  await shell('echo 0 >/proc/sys/net/ipv4/ip_forward')
  t.ok(await page())
  t.equal(Number(await shell('cat /proc/sys/net/ipv4/ip_forward')), 1)
  t.match(await shell('iptables -S FORWARD'), '-P FORWARD DROP', 'the machine is no open router')
})

await t.test('no rules of the node stay lost after a flush of nftables', async (t) => {
  const list = (): Promise<string> =>
    shell("(nft list tables; iptables-save | grep -o '^:[^ ]*') | grep -i jangada | sort")
  const before = await list()
  t.match(before, /JANGADA-INPUT[^]*JANGADA-OVERLAY[^]*arp jangada-floating[^]*jangada-networks/)
  await shell('nft flush ruleset')
  await waitFor(rack, 'the rules are back', async () => (await list()) === before)
  t.ok(await page())
})
