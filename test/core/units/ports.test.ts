import t from 'tap'
import { maxTransactionBytes, maxValueBytes } from '../../../src/core/store/types.ts'
import { portsMax } from '../../../src/core/units/docker/setters.ts'
import { refusals, specOf } from './helpers.ts'

t.test('the number of ports is bounded: a placement must fit into one record', async (t) => {
  const fileWithFlags = (flags: string): string =>
    `[Service]\nExecStart=docker run ${flags} busybox`
  const flagsAtLimit = `-p 1-${portsMax}:1-${portsMax}/udp`
  t.equal(specOf(fileWithFlags(flagsAtLimit)).needs.ports.length, portsMax)
  const tooMany = /at most 10240 ports; .*--network=host/
  const allPorts = '1-65535'
  for (const flags of [
    '-p 20000-65535:20000-65535/udp',
    `${flagsAtLimit} -p 80:80`,
    `${flagsAtLimit} --expose 80`,
    `--expose ${allPorts}`,
    `-p ${allPorts}`,
    `-p ${allPorts} `.repeat(400),
  ]) {
    t.match(refusals(fileWithFlags(flags))[0], tooMany)
  }
  // Use the longest possible address and port. A transaction holds two records with these ports: one for the unit's
  // new machine, and one for its old machine.
  const port = { port: '65535/sctp', ip: '0000:0000:0000:0000:0000:ffff:255.255.255.255' }
  const ports = Array.from({ length: portsMax }, () => port)
  t.ok(2 * JSON.stringify(ports).length + 10_000 < maxTransactionBytes)
  t.ok(JSON.stringify(ports).length + 5000 < maxValueBytes)
})
