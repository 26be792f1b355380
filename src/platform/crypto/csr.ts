/**
 * Writes certificate signing requests (RFC 2986, section 4). Each netbooted machine does this when it starts. It needs
 * nothing else of @peculiar/x509, which takes ten times as long to load as asn1js.
 */
import { sign } from 'node:crypto'
import * as asn1 from 'asn1js'
import type { KeyPair } from '../../ports/crypto.ts'

const objectIds = {
  commonName: '2.5.4.3',
  subjectAltName: '2.5.29.17',
  extensionRequest: '1.2.840.113549.1.9.14',
  ecdsaWithSha256: '1.2.840.10045.4.3.2',
} as const
const contextSpecificClass = 3
const dnsNameTag = 2

const sequence = (...value: asn1.AsnType[]): asn1.Sequence => new asn1.Sequence({ value })
const objectId = (value: string): asn1.ObjectIdentifier => new asn1.ObjectIdentifier({ value })

/** Returns a PEM file. The subject has only the common name `name`. */
export function writeCsr(key: KeyPair, name: string): string {
  const commonName = sequence(objectId(objectIds.commonName), new asn1.Utf8String({ value: name }))
  return writeRequest(key, sequence(new asn1.Set({ value: [commonName] })), [])
}

/** The subject is empty, because a common name has at most 64 characters. */
export function writeServerCsr(key: KeyPair, host: string): string {
  const name = new asn1.Primitive({
    idBlock: { tagClass: contextSpecificClass, tagNumber: dnsNameTag },
    valueHex: new TextEncoder().encode(host),
  })
  const names = new asn1.OctetString({ valueHex: sequence(name).toBER() })
  const extensions = sequence(sequence(objectId(objectIds.subjectAltName), names))
  const attribute = sequence(
    objectId(objectIds.extensionRequest),
    new asn1.Set({ value: [extensions] }),
  )
  return writeRequest(key, sequence(), [attribute])
}

function writeRequest(
  { privateKeyPem, publicKeySpki }: KeyPair,
  subject: asn1.Sequence,
  attributeList: asn1.Sequence[],
): string {
  const version = new asn1.Integer({ value: 0 })
  const publicKey = asn1.fromBER(publicKeySpki).result
  const attributes = new asn1.Constructed({
    idBlock: { tagClass: contextSpecificClass, tagNumber: 0 },
    value: attributeList,
  })
  const info = sequence(version, subject, publicKey, attributes)
  const signature = sign('sha256', new Uint8Array(info.toBER()), privateKeyPem)
  const request = sequence(
    info,
    sequence(objectId(objectIds.ecdsaWithSha256)),
    new asn1.BitString({ valueHex: signature }),
  )
  const lines = Buffer.from(request.toBER())
    .toString('base64')
    .replaceAll(/.{1,64}/g, '$&\n')
  return `-----BEGIN CERTIFICATE REQUEST-----\n${lines}-----END CERTIFICATE REQUEST-----\n`
}
