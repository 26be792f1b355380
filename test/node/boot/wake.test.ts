import { execFile } from 'node:child_process'
import path from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { nearestFirst } from '../../../src/core/netboot/wake.ts'
import { mac } from '../../core/netboot/clients.ts'
import { cannotMakeNamespaces, makeCable } from './namespaces.ts'

const root = path.join(import.meta.dirname, '..', '..', '..')

t.test('a node with a similar address is probably on the same link', async (t) => {
  const nodes: readonly { readonly address: string; readonly bootAddresses?: string[] }[] = [
    '10.0.1.9',
    'unknown',
    '10.0.3.200',
    '10.0.3.7',
  ].map((address) => ({ address }))
  const sorted = nearestFirst(nodes, ['10.0.3.150', 'also unknown'])
  t.same(
    sorted.map(({ address }) => address),
    ['10.0.3.200', '10.0.3.7', '10.0.1.9', 'unknown'],
  )
  const bootNode = { address: '192.168.1.1', bootAddresses: ['10.0.3.1', '10.0.9.1'] }
  t.equal(nearestFirst([...nodes.slice(0, 2), bootNode], ['10.0.3.150'])[0], bootNode)
})

t.test(
  'a Wake-on-LAN packet reaches the other end of the cable, even without a default route',
  { skip: cannotMakeNamespaces },
  async (t) => {
    const cable = await makeCable(t)
    // A machine that sleeps has no address.
    const received = cable.runOnClient(
      process.execPath,
      '-e',
      `require('dgram').createSocket('udp4').bind(9).on('message', (bytes) => {
        console.log(bytes.toString('hex'))
        process.exit()
      })`,
    )
    const send = `
      const { wakeMachine } = await import('${root}/src/node/boot/wake.ts')
      const { udpDatagrams } = await import('${root}/src/platform/datagrams.ts')
      const { systemClock } = await import('${root}/src/platform/clock.ts')
      const context = { datagrams: udpDatagrams('${t.testdir()}'), clock: systemClock() }
      const wake = (address) => wakeMachine(context, { macs: ['${mac}'], addresses: [address] })
      console.log(JSON.stringify([await wake('10.77.0.150'), await wake('10.99.0.150')]))`
    const inNodeNamespace = ['--net', '--target', String(cable.node.pid), process.execPath]
    const sendPackets = async (): Promise<string> => {
      const options = ['--input-type=module', '-e', send]
      return (await promisify(execFile)('nsenter', [...inNodeNamespace, ...options])).stdout
    }
    // The receiver may not have opened its port yet.
    const results: string[] = []
    void received.then(({ output }) => results.push(output.trim()))
    while (results.length === 0) t.same(JSON.parse(await sendPackets()), [['eth0'], []])
    t.same(results, ['ff'.repeat(6) + mac.replaceAll(':', '').repeat(16)])
  },
)
