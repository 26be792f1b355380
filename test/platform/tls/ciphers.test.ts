/** Machines without AES instructions use ChaCha20, which is several times faster there. */
import { once } from 'node:events'
import { connect, createServer } from 'node:tls'
import t from 'tap'
import { nodeCrypto } from '../../../src/platform/crypto/crypto.ts'
import { cipherOptions, hasAesInstructions } from '../../../src/platform/tls/ciphers.ts'
import { TlsIdentity } from '../../../src/platform/tls/identity.ts'
import { makeTestCluster } from '../crypto/test-identities.ts'

t.test('AES instructions are found in the CPU flags of x86 and Arm', async (t) => {
  t.ok(hasAesInstructions('model name\t: Xeon\nflags\t\t: fpu sse4_2 aes avx\n'))
  t.ok(hasAesInstructions('Features\t: fp asimd aes pmull sha1\n'))
  t.notOk(hasAesInstructions('model name\t: aes\nflags\t\t: fpu sse3 vaes\n'))
  t.notOk(hasAesInstructions(''))
})

const cluster = await makeTestCluster(nodeCrypto(), 'c'.repeat(32))
const { contextOptions } = new TlsIdentity(await cluster.machine('1'.repeat(32)))

async function negotiatedCipher({
  clientHasAes,
  serverHasAes,
}: {
  readonly clientHasAes: boolean
  readonly serverHasAes: boolean
}): Promise<string> {
  const listener = createServer({ ...contextOptions, ...cipherOptions(serverHasAes) })
  listener.listen(0, '127.0.0.1')
  await once(listener, 'listening')
  const { port } = listener.address() as { port: number }
  const options = { ...contextOptions, ...cipherOptions(clientHasAes), rejectUnauthorized: false }
  const socket = connect({ host: '127.0.0.1', port, ...options })
  await once(socket, 'secureConnect')
  const { name } = socket.getCipher()
  socket.destroy()
  listener.close()
  return name
}

t.test('a connection uses ChaCha20 if either machine lacks AES instructions', async (t) => {
  const chacha = 'TLS_CHACHA20_POLY1305_SHA256'
  t.equal(
    await negotiatedCipher({ clientHasAes: true, serverHasAes: true }),
    'TLS_AES_256_GCM_SHA384',
  )
  t.equal(await negotiatedCipher({ clientHasAes: false, serverHasAes: true }), chacha)
  t.equal(await negotiatedCipher({ clientHasAes: true, serverHasAes: false }), chacha)
  t.equal(await negotiatedCipher({ clientHasAes: false, serverHasAes: false }), chacha)
})
