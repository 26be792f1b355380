/**
 * A node started to serve DHCP before it had read the subnet settings and the list of admitted machines. For a moment
 * after each start, it assigned addresses on a subnet that an operator had left to another DHCP server.
 */
import t from 'tap'

import { createBootd, type BootdOptions } from '../../../src/node/boot/bootd.ts'
import { watchSubnets } from '../../../src/node/boot/subnets.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { localStore } from '../../node/boot/local-store.ts'
import { bootLink, quietLog, runLoopTurns } from '../../node/boot/simulated-link.ts'

t.test('no port opens before the records have been read', async (t) => {
  const { access } = localStore()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  let allowList = (): void => {}
  const isAllowed = new Promise<void>((resolve) => {
    allowList = resolve
  })
  const { listed } = watchSubnets({
    store: {
      ...access,
      range: async (...request) => {
        await isAllowed
        return access.range(...request)
      },
    },
    clock: systemClock(),
    log: quietLog,
    signal: stop.signal,
    nameServers: () => [],
  })
  let opened = 0
  const bootd = createBootd({
    datagrams: {
      links: () => [],
      open: async () => {
        opened += 1
        throw new Error('the link is down')
      },
    },
    clock: systemClock(),
    log: quietLog,
    knownServers: { get: () => ({}), update: () => {} },
    templates: { grub: { network: '' } },
    loaders: new Map(),
    recordsListed: listed,
  } as unknown as BootdOptions)
  const open = bootd.openLink(bootLink)
  open.catch(() => {})
  await runLoopTurns()
  t.equal(opened, 0)
  allowList()
  await t.rejects(open, /the link is down/)
  t.equal(opened, 1)
})
