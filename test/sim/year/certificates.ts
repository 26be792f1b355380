/** Checks the dates of the certificates that clients would get. */
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../support/random.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { routesOfProxies } from '../helpers/certificate-helpers.ts'
import { readUncheckedFacts, simulatedCrypto } from '../ports/crypto.ts'

const crypto = simulatedCrypto(new SeededRandom(1))

/** Checks each running machine's own certificate, and those of its proxy, which must have one for `host`. */
export function findLapsedCertificates(cluster: SimulatedCluster, host: string): string[] {
  const problems: string[] = []
  const check = (what: string, facts: { readonly notAfterMs: number } | undefined): void => {
    if (facts === undefined || facts.notAfterMs <= cluster.time.wallMs)
      problems.push(`${what} is missing or has expired`)
  }
  for (const machine of cluster.machines) {
    const { name, process, proxyFiles } = machine
    const pem = process?.node?.state.identity.certificatePem
    if (pem === undefined) continue
    check(`the certificate of ${name}`, readUncheckedFacts(pem))
    const stored = fromUtf8(machine.disk.contentOf('machine-cert.pem'))
    check(`the stored certificate of ${name}`, readUncheckedFacts(stored))
    for (const { tls } of routesOfProxies({ machines: [machine] })) {
      const files = [...(tls?.certificates ?? []), tls?.stores?.default.defaultCertificate]
      const served = files.flatMap((each) => {
        if (each === undefined) return []
        const read = (file: string): string => proxyFiles.contentAt(pathOf(file)) ?? file
        const found = crypto.readServerCertificate(read(each.certFile), read(each.keyFile))
        return 'problem' in found ? [] : [found]
      })
      // The certificate of a removed host name is deleted only when it has expired.
      const inUse = served.filter(({ names }) => !names[0]?.startsWith('preview'))
      for (const each of inUse) check(`the certificate of ${each.names.join()} on ${name}`, each)
      if (!served.some(({ names }) => names.includes(host)))
        problems.push(`the proxy on ${name} has no certificate for ${host}`)
    }
  }
  if (routesOfProxies(cluster).length === 0) problems.push('no machine has a proxy')
  return problems
}

const pathOf = (file: string): string =>
  `/run/secrets-of/jangada-proxy@.service/${file.split('/').at(-1)}`
