/** Reads the certificate and the key of a web server, which an operator has uploaded or an ACME CA has issued. */
import { createPrivateKey, type KeyObject } from 'node:crypto'
import type { Crypto } from '../../ports/crypto.ts'
import { ifReadable, parseCertificate } from './certificates.ts'

const chainCharactersMax = 16_384
const dnsName = /^DNS:((?:\*\.)?[\w.-]{1,251})$/
const commonHostName = /^CN=((?:\*|[\w-]+)\.(?:[\w-]+\.)*[a-z][\w-]*)$/im

function parseKey(pem: string): KeyObject | undefined {
  try {
    return createPrivateKey({ key: pem, passphrase: '' })
  } catch {
    return undefined
  }
}

export const readServerCertificate: Crypto['readServerCertificate'] = (chainPem, keyPem) => {
  const blocks =
    chainPem.match(/-----BEGIN CERTIFICATE-----[^-]*(?:-----END CERTIFICATE-----)?/g) ?? []
  const chain = blocks.map((block) => parseCertificate(block))
  const [first] = chain
  if (chain.includes(undefined))
    return { problem: `certificate ${chain.indexOf(undefined) + 1} of the chain cannot be parsed` }
  if (first === undefined) return { problem: 'the chain has no certificate in PEM format' }
  const certificatePem = chain.join('')
  if (certificatePem.length > chainCharactersMax)
    return { problem: `the chain has more than ${chainCharactersMax} characters` }
  const key = parseKey(keyPem)
  if (key === undefined)
    return { problem: 'the key is no private key in PEM format, or has a password' }
  if (!['rsa', 'ec', 'ed25519'].includes(key.asymmetricKeyType ?? ''))
    return { problem: 'the key is neither RSA, ECDSA nor Ed25519' }
  if (!first.checkPrivateKey(key))
    return { problem: 'the key does not belong to the first certificate of the chain' }
  // Node quotes and escapes a name that contains a comma, so splitting is safe.
  const entries = ifReadable(() => first.subjectAltName)?.split(', ') ?? []
  const [name, ...others] = new Set(
    entries.flatMap((each) => dnsName.exec(each)?.[1]?.toLowerCase() ?? []),
  )
  if (name === undefined) return { problem: 'the certificate has no DNS name in subjectAltName' }
  // Clients ignore the common name, but Traefik would serve the certificate for it, in place of the right one.
  const commonName = commonHostName.exec(first.subject)?.[1]?.toLowerCase()
  if (commonName !== undefined && ![name, ...others].includes(commonName))
    return { problem: `the common name ${commonName} is missing from subjectAltName` }
  const notBeforeMs = first.validFromDate.getTime()
  const notAfterMs = first.validToDate.getTime()
  if (Number.isNaN(notBeforeMs) || Number.isNaN(notAfterMs))
    return { problem: 'the dates of the certificate cannot be read' }
  return {
    names: [name, ...others],
    // Node returns undefined for an empty name.
    issuer: (first.issuer as string | undefined)?.replaceAll('\n', ', ') ?? '',
    notBeforeMs,
    notAfterMs,
    certificatePem,
    keyPem: key.export({ type: 'pkcs8', format: 'pem' }),
  }
}
