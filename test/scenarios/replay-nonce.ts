/**
 * Simulates an attacker on the boot network who has read a boot script. The script contains a nonce, with which the
 * booting machine joins the cluster. This program presents that nonce with a key of its own, as if it were the machine
 * for which the nonce was created. It prints the result as JSON. PIN is the hash of the CA's key, also from the script.
 *
 *     node replay-nonce.ts NODE NONCE PIN MAC UUID ADDRESS
 */
import { isJangadaError } from '../../src/base/errors.ts'
import { joinWithNonce } from '../../src/node/enrol/join.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { nodeCrypto } from '../../src/platform/crypto/crypto.ts'
import { kernelEntropy } from '../../src/platform/crypto/entropy.ts'
import { nodePinnedHttps } from '../../src/platform/http/pinned-https.ts'

const [, , host = '', nonce = '', pin = '', mac = '', uuid = '', address = ''] = process.argv
const crypto = nodeCrypto()
const deps = {
  https: nodePinnedHttps(),
  crypto,
  clock: systemClock(),
  entropy: kernelEntropy(),
}
const input = {
  addresses: [{ host, port: 7381 }],
  key: await crypto.generateKey(),
  facts: { name: 'attacker', uuid, macs: [mac], address },
  onPending: () => {
    process.stdout.write('{"state":"pending"}')
    process.exit(0)
  },
}
const result = await joinWithNonce(deps, { nonce, pin }, input).then(
  () => ({ state: 'admitted' }),
  (error: unknown) => ({ state: 'refused', code: isJangadaError(error) ? error.code : 'other' }),
)
process.stdout.write(JSON.stringify(result))
