/** Stands in for lego's containers in a simulated cluster. `test/long/proxy/dns-challenge.ts` runs the real one. */
import { legoSecrets } from '../../../src/base/network/lego.ts'
import type { ContainerSpec } from '../../../src/base/units/container-spec.ts'
import { chainFile } from '../../../src/core/certificates/lego.ts'
import { defaults } from '../../../src/core/records/settings.ts'
import type { SimulatedCluster } from '../cluster.ts'
import type { SimulatedMachine } from '../machine.ts'
import { simulatedCertificateFor } from '../ports/crypto.ts'
import type { ProgramStep } from '../ports/engine/engine-programs.ts'

interface LegoRun {
  readonly machine: SimulatedMachine
  readonly spec: ContainerSpec
  readonly csrPem: string
  readonly accountKeyPem: string | undefined
}

export const returning = (text: string): ProgramStep[] => [
  { kind: 'sleep', ms: 5000 },
  { kind: 'write', path: `/results/${chainFile}`, text },
]

export function simulateLego({ machines, ca }: SimulatedCluster) {
  const runs: LegoRun[] = []
  /** What the next runs do in place of getting their certificate. */
  const faults: ((run: LegoRun) => ProgramStep[])[] = []
  for (const machine of machines) {
    machine.engine.publish(defaults.acmeDnsImage)
    machine.engine.programOf = (spec) => {
      const csrPem = spec.Cmd?.find((word) => word.startsWith('SIMULATED REQUEST'))
      if (csrPem === undefined) return undefined
      const mount = spec.HostConfig?.Mounts?.find(({ Target }) =>
        Target.endsWith(legoSecrets.account),
      )
      const accountKeyPem = machine.secretFiles.contentAt(mount?.Source ?? '')
      const run = { machine, spec, csrPem, accountKeyPem }
      runs.push(run)
      const notBeforeMs = machine.process?.clock.wallMs() ?? 0
      const dates = { notBeforeMs, notAfterMs: notBeforeMs + ca.lifetimeMs }
      return faults.shift()?.(run) ?? returning(simulatedCertificateFor(csrPem, dates))
    }
  }
  return { runs, faults }
}
