/** Certificates that no CA would issue. Their signatures are invalid, but a TLS client can send them. */
import { generateKeyPairSync } from 'node:crypto'
import { concat, fromHex, toBase64, utf8 } from '../../src/base/encoding/bytes.ts'

function der(tag: number, ...parts: Uint8Array[]): Uint8Array {
  const contents = concat(parts)
  const { length } = contents
  const prefix =
    length < 128 ? [length] : length < 256 ? [0x81, length] : [0x82, length >> 8, length]
  return concat([Uint8Array.of(tag, ...prefix), contents])
}
const sequence = (...parts: Uint8Array[]): Uint8Array => der(0x30, ...parts)
const oid = (hex: string): Uint8Array => der(0x06, fromHex(hex))
const ed25519 = sequence(oid('2b6570'))
const attributeTypes = { CN: '550403', O: '55040a', OU: '55040b' } as const

function certificatePem(
  name: Uint8Array,
  keyInfo: Uint8Array,
  ...extensions: Uint8Array[]
): string {
  const version = der(0xa0, der(0x02, fromHex('02')))
  const serial = der(0x02, fromHex('01'))
  const time = der(0x17, utf8('200101000000Z'))
  const signed = sequence(
    version,
    serial,
    ed25519,
    name,
    sequence(time, time),
    name,
    keyInfo,
    ...extensions,
  )
  const certificate = toBase64(sequence(signed, ed25519, der(0x03, new Uint8Array(65))))
  return `-----BEGIN CERTIFICATE-----\n${certificate}\n-----END CERTIFICATE-----\n`
}

/** The extension subjectAltName without a name, which RFC 5280 does not allow. */
export const noAlternativeNames = der(
  0xa3,
  sequence(sequence(oid('551d11'), der(0x04, sequence()))),
)

/** Returns the options of a TLS client. The subject may be empty. */
export function forgeCertificate(
  subject: Partial<Record<keyof typeof attributeTypes, string>>,
  ...extensions: Uint8Array[]
): { readonly cert: string; readonly key: string } {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519')
  const attributes = Object.entries(subject).map(([type, value]) =>
    der(0x31, sequence(oid(attributeTypes[type as keyof typeof subject]), der(0x0c, utf8(value)))),
  )
  return {
    cert: certificatePem(
      sequence(...attributes),
      publicKey.export({ type: 'spki', format: 'der' }),
      ...extensions,
    ),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  }
}

/** Returns a CA certificate with a nonexistent key algorithm. */
export function forgeCaWithUnknownKey(): string {
  const keyInfo = sequence(sequence(oid('2b0607')), der(0x03, new Uint8Array(33)))
  const isCa = sequence(oid('551d13'), der(0x04, sequence(der(0x01, fromHex('ff')))))
  return certificatePem(sequence(), keyInfo, der(0xa3, sequence(isCa)))
}
