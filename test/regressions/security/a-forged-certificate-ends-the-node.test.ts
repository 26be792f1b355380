/**
 * Anyone who could reach the peer port could crash the node with one TLS handshake. In Node.js,
 * `X509Certificate.subject` is undefined for an empty subject, `publicKey` throws for an unknown algorithm, and
 * `subjectAltName` throws for a list that Node cannot print.
 */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import t from 'tap'
import { factsOf, parseChain } from '../../../src/platform/crypto/certificates.ts'
import { readServerCertificate } from '../../../src/platform/crypto/server-certificate.ts'
import { checkPeer, TlsIdentity } from '../../../src/platform/tls/identity.ts'
import { makeNode } from '../../node/api/fixture.ts'
import { workerIdentity } from '../../platform/http/three-nodes.ts'
import {
  forgeCaWithUnknownKey,
  forgeCertificate,
  noAlternativeNames,
} from '../../support/forged-certificates.ts'

const identity = new TlsIdentity((await makeNode()).init.files)
const subject = { CN: 'a'.repeat(32), O: identity.clusterId, OU: 'voter' }
const forgedMachineCert = forgeCertificate(subject)
const forgeries = {
  'an empty subject': forgeCertificate({}),
  'an empty list of names': forgeCertificate(subject, noAlternativeNames),
  'an issuer with an unknown type of key': {
    ...forgedMachineCert,
    cert: forgedMachineCert.cert + forgeCaWithUnknownKey(),
  },
}

for (const [name, forgery] of Object.entries(forgeries)) {
  t.test(`a certificate with ${name} is refused`, async (t) => {
    const options = { ...identity.contextOptions, requestCert: true, rejectUnauthorized: false }
    // Node may also report the forgery as an error of the socket.
    const server = createServer(options, (socket) => socket.on('error', () => undefined))
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    // Lower the security level, or OpenSSL refuses to send a certificate with an unknown key type.
    const ciphers = 'DEFAULT:@SECLEVEL=0'
    const client = connect({
      host: '127.0.0.1',
      port,
      ciphers,
      ...forgery,
      rejectUnauthorized: false,
    })
    client.on('error', () => undefined)
    const [socket] = await once(server, 'secureConnection')
    t.teardown(() => {
      for (const each of [client, socket]) each.destroy()
      server.close()
    })
    t.match(
      checkPeer(socket, identity, () => 'unknown'),
      { kind: 'refused' },
    )
  })
}

t.test('the certificate of a web server with an empty list of names is refused', async (t) => {
  const { cert, key } = forgeries['an empty list of names']
  t.hasProp(readServerCertificate(cert, key), 'problem')
})

t.test('a certificate that the CA issues without names can be read', async (t) => {
  const [certificate] = parseChain((await workerIdentity(await makeNode())).certificatePem)
  t.match(factsOf(certificate!), { roleCeiling: 'worker', addresses: [] })
})
