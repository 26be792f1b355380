/**
 * A machine for which there is no boot loader got no reply, and appeared nowhere. A Raspberry Pi, and iPXE on another
 * processor, got files for x86.
 */
import t from 'tap'
import type { Test } from 'tap'
import { fromHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import type { Mac } from '../../../src/core/netboot/hardware.ts'
import { bootRows } from '../../../src/node/api/machines/boots.ts'
import { BootTimeline } from '../../../src/node/boot/boot-timeline.ts'
import {
  biosRom,
  type DhcpClientRequest,
  ipxe,
  mac,
  ovmfHttp,
  requestedIpOption,
  serverIdOption,
  udhcpc,
} from '../../core/netboot/clients.ts'
import { bootLink, simulatedLink, unconfigured } from '../../node/boot/simulated-link.ts'

type Options = NonNullable<DhcpClientRequest['client']>

const changed = (client: Options, code: number, value: Uint8Array): Options => [
  ...new Map([...client, [code, value]]),
]
const onType = (client: Options, type: number): Options =>
  changed(client, option.clientArchitecture, new Uint8Array([0, type]))
const withUuid = (hex: string): Options =>
  changed(biosRom, option.clientMachineId, fromHex(`00${hex}`))

async function makeLink(t: Test) {
  const timeline = new BootTimeline()
  const link = await simulatedLink(t, bootLink, { onBootStep: timeline.recordStep })
  // Each boot node of a link sees the same requests.
  const rows = () => bootRows([...timeline.boots, ...timeline.boots], [], [], link.clock.wallMs())
  return { ...link, rows }
}

const unsupported: readonly (readonly [string, Options])[] = [
  ['uefi-arm32', onType(biosRom, 10)],
  ['uefi-arm32', onType(ovmfHttp, 18)],
  ['uefi-ia32', onType(biosRom, 6)],
  ['uefi-ia32', onType(ipxe, 6)],
  ['uefi-riscv64', onType(biosRom, 27)],
  ['u-boot-arm32', onType([[option.vendorClass, utf8('U-Boot.armv7')]], 21)],
  // `RPi4` or `RPi5`, the revision, the end of the MAC address, and the serial number.
  ['raspberry-pi', withUuid('525069341131c000001234562fe8f0e4')],
  ['raspberry-pi', withUuid('525069357041d000001234562fe8f0e4')],
  ['type-31', onType(biosRom, 31)],
]

for (const [platform, client] of unsupported) {
  t.test(`${platform} gets no reply, and is listed with the reason`, async (t) => {
    const { bindings, boots, lease, rows, send } = await makeLink(t)
    t.same(await send({ type: 'discover', client }, unconfigured), [])
    t.equal(bindings.lookup(mac, bootLink), undefined, 'it uses up no address')
    t.notOk(boots.isInProgress(mac), 'it gets no nonce')
    const expected = [{ mac, platform, stage: new RegExp(platform), problem: { cause: /x86-64/ } }]
    t.match(rows(), expected)
    const extraOptions = [requestedIpOption('10.77.0.40'), serverIdOption('10.77.0.2')]
    await send({ type: 'request', client, extraOptions }, unconfigured)
    t.match(rows(), expected, 'another server gives it an address')
    await lease({ client: udhcpc })
    t.match(rows(), expected, 'it starts the system on its disk')
  })
}

t.test(
  'only its MAC address tells a Raspberry Pi 3 from a PC with a filler for a UUID',
  async (t) => {
    const { rows, send } = await makeLink(t)
    // As in the capture in Raspberry Pi's documentation of network boot.
    const discover = { type: 'discover', client: withUuid('44'.repeat(16)) } as const
    t.same(await send({ ...discover, mac: 'b8:27:eb:28:f6:6d' as Mac }, unconfigured), [])
    t.match(rows(), [{ platform: 'raspberry-pi' }])
    t.equal((await send(discover, unconfigured)).length, 1)
  },
)

t.test('a machine boots after a change of its boot mode, and its platform is known', async (t) => {
  const { lease, rows, wait } = await makeLink(t)
  await lease({ client: onType(biosRom, 6) })
  wait(60_000)
  for (const client of [biosRom, ipxe, udhcpc]) t.ok(await lease({ client }))
  t.match(rows(), [{ platform: 'bios', problem: null }])
})
