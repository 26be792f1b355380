import { JangadaError } from '../../base/errors.ts'
import { hasFixedPort } from './networks.ts'
import { changesNetwork, isSpreadFile } from './unit-file.ts'

/** If a project is not spread, all its containers run on one machine, so only one replica can publish a fixed port. */
export const isLimitedToOneReplica = (service: {
  readonly file: string
  readonly ports: readonly string[]
}): boolean => !isSpreadFile(service.file) && hasFixedPort(service.ports)

interface ScaledService {
  readonly name: string
  readonly file: string
  readonly ports: readonly string[]
  readonly replicas: number | 'global'
}

/**
 * Returns `services`, except that each autoscaled service keeps its current number of replicas if it can still be
 * scaled.
 */
export const keepAutoscaledReplicas = <Service extends ScaledService>(
  services: readonly Service[],
  current: {
    readonly services: readonly Pick<ScaledService, 'name' | 'replicas'>[]
    readonly autoscaled: readonly string[]
  },
): readonly Service[] =>
  services.map((service) => {
    const { replicas } = current.services.find(({ name }) => name === service.name) ?? {}
    const keepsCount =
      current.autoscaled.includes(service.name) &&
      typeof replicas === 'number' &&
      service.replicas !== 'global' &&
      !isLimitedToOneReplica(service)
    return keepsCount ? { ...service, replicas } : service
  })

/** Throws JGD_USAGE if canaries with the file `after` could not run beside the containers that keep `before`. */
export function requireCanariesFit(service: string, before: string, after: string): void {
  if (!changesNetwork(before, after) && isSpreadFile(before) === isSpreadFile(after)) return
  const message = `the networks of ${service} change, so its containers cannot be updated separately`
  throw new JangadaError('JGD_USAGE', message, { hint: 'leave out --canary' })
}
