import { createHmac, timingSafeEqual } from 'node:crypto'
import t from 'tap'
import { formatUuid, parseMac, parseUuid } from '../../../src/core/netboot/hardware.ts'
import { uuidForms, uuidFromOption97 } from '../../../src/core/netboot/hardware.ts'
import type { Mac, Uuid } from '../../../src/core/netboot/hardware.ts'
import { broadcastAddress, formatIpv4, isHostIn } from '../../../src/base/network/ipv4.ts'
import { networkAddress, parseIpv4 } from '../../../src/base/network/ipv4.ts'
import { makeNonce, parseNonce, verifyNonce } from '../../../src/core/netboot/nonce.ts'
import { nonceLifetimeSeconds } from '../../../src/core/netboot/nonce.ts'
import { chooseAddress, defaultPool, makePool } from '../../../src/core/netboot/pool.ts'
import { poolSize } from '../../../src/core/netboot/pool.ts'
import { isKernelArgument } from '../../../src/base/machines/kernel-argument.ts'
import { isAssetName } from '../../../src/core/netboot/profiles/profile.ts'
import { ip, mac, uuid } from './clients.ts'

t.test('IPv4 addresses and subnets are parsed, formatted and checked', (t) => {
  t.equal(formatIpv4(ip('255.255.255.255')), '255.255.255.255')
  t.equal(
    parseIpv4('::ffff:10.0.0.1'),
    ip('10.0.0.1'),
    'dual-stack sockets report IPv4 in this form',
  )
  for (const bad of ['', '10.0.0', '10.0.0.256', '10.0.0.01', '10.0.0.1.2', 'a.b.c.d', '::1']) {
    t.equal(parseIpv4(bad), undefined)
  }
  const subnet = { address: ip('192.168.7.200'), prefixLength: 25 }
  t.equal(formatIpv4(networkAddress(subnet)), '192.168.7.128')
  t.equal(formatIpv4(broadcastAddress(subnet)), '192.168.7.255')
  t.notOk(isHostIn(subnet, ip('192.168.7.128')))
  t.notOk(isHostIn(subnet, ip('192.168.7.255')))
  t.ok(isHostIn(subnet, ip('192.168.7.129')))
  t.end()
})

t.test('MAC addresses and UUIDs are parsed, formatted and compared', (t) => {
  t.equal(parseMac('52-54-00-AB-cd-EF'), '52:54:00:ab:cd:ef')
  for (const bad of ['52:54:00:12:34', '00:00:00:00:00:00', '01:00:5e:00:00:01', 'x']) {
    t.equal(parseMac(bad), undefined)
  }
  t.equal(parseUuid('C0FFEE00-1122-3344-5566-778899AABBCC'), uuid)
  t.equal(formatUuid(uuid), 'c0ffee00-1122-3344-5566-778899aabbcc')
  t.equal(parseUuid('0'.repeat(32)), undefined, 'all zeros means that there is no UUID')
  t.equal(parseUuid('f'.repeat(32)), undefined)
  t.equal(uuidFromOption97(new Uint8Array(17).fill(5)), undefined, 'the type byte is not 0')
  const swapped = '00eeffc0221144335566778899aabbcc'
  t.same(
    uuidForms(uuid),
    [uuid, swapped as Uuid].map(formatUuid),
    'the byte order of SMBIOS also matches',
  )
  t.end()
})

t.test('a pool gives each machine its own address', (t) => {
  const subnet = { address: ip('10.77.0.10'), prefixLength: 24 }
  const pool = defaultPool(subnet)
  t.equal(`${formatIpv4(pool.first)}-${formatIpv4(pool.last)}`, '10.77.0.128-10.77.0.254')
  t.equal(makePool(subnet, ip('10.77.0.20'), ip('10.77.0.10')), undefined)
  t.equal(
    makePool(subnet, ip('10.77.0.20'), ip('10.77.0.255')),
    undefined,
    'a pool cannot include the broadcast address',
  )
  t.equal(
    makePool(subnet, ip('10.77.0.20'), ip('10.77.1.30')),
    undefined,
    'a pool cannot extend into another subnet',
  )

  const taken = new Set<number>()
  const first = chooseAddress(pool, mac, (candidate) => taken.has(candidate))
  for (let i = 0; i < poolSize(pool); i += 1) {
    const machine = `52:54:00:00:00:${i.toString(16).padStart(2, '0')}` as Mac
    const address = chooseAddress(pool, machine, (candidate) => taken.has(candidate))
    if (address === undefined || taken.has(address)) t.fail('an address was given twice')
    else taken.add(address)
  }
  t.equal(taken.size, poolSize(pool), 'every address is given')
  t.equal(
    chooseAddress(pool, mac, (candidate) => taken.has(candidate)),
    undefined,
    'a full pool gives no address',
  )
  t.equal(
    chooseAddress(pool, mac, () => false),
    first,
    'the same machine gets the same address',
  )
  t.end()
})

const crypto = {
  hmacSha256: (key: Uint8Array, bytes: Uint8Array): Uint8Array =>
    createHmac('sha256', key).update(bytes).digest(),
  constantTimeEqual: (a: Uint8Array, b: Uint8Array): boolean =>
    a.length === b.length && timingSafeEqual(a, b),
}

t.test('a nonce is valid for one machine, until its expiry, under our key', (t) => {
  const key = new Uint8Array(32).fill(1)
  const machine = { mac, uuid, address: ip('10.77.0.150') }
  const nonce = makeNonce(crypto, key, machine, 1000)
  const verify = (text: string, keys = [key]) => {
    const verdict = verifyNonce(crypto, keys, text)
    return verdict.kind === 'genuine' ? verdict.claims : verdict.reason
  }
  t.same(verify(nonce), { ...machine, expirySeconds: 1000 + nonceLifetimeSeconds })
  t.equal(verify(nonce, [new Uint8Array(32)]), 'forged')
  t.type(verify(nonce, [new Uint8Array(32), key]), 'object', 'the previous key is still accepted')
  const other = nonce.replace('525400123456', '525400123457')
  t.equal(verify(other), 'forged', 'a changed MAC is detected')
  t.equal(verify(nonce.replace('.1600.', '.9600.')), 'forged', 'a changed expiry is detected')
  t.equal(verify(nonce.replace('0a4d0096', '0a4d0097')), 'forged', 'a changed address is detected')
  for (const bad of ['', 'N1', nonce.slice(1), `${nonce}0`, nonce.toUpperCase(), `${nonce}\n`]) {
    t.equal(verify(bad), 'malformed')
  }
  const withoutUuid = makeNonce(crypto, key, { ...machine, uuid: undefined }, 1000)
  t.equal(parseNonce(withoutUuid)?.uuid, undefined)
  t.match(nonce, /^[0-9A-Za-z.]+$/, 'a nonce is safe on a kernel command line')
  t.end()
})

t.test('kernel arguments and file names with a special meaning are refused', (t) => {
  for (const good of ['quiet', 'ip=dhcp', 'console=tty0', 'a=b,c:d/e@f']) {
    t.ok(isKernelArgument(good), good)
  }
  for (const bad of ['', 'a b', 'a\nb', '${net0/mac}', '||', 'a|b', '#x', 'jangada.pin=0', '-x']) {
    t.notOk(isKernelArgument(bad), bad)
  }
  t.ok(isAssetName('root.squashfs'))
  for (const bad of ['', '.', '..', '../x', 'a/b', 'a\\b', '%2e', 'x'.repeat(65)]) {
    t.notOk(isAssetName(bad), bad)
  }
  t.end()
})
