/** `--pull`, `--build` and `--no-build`, which override the keys `pull_policy` and `build` of every service. */
import type { LoadedProject } from '../../../core/compose/load.ts'
import { mappingOf, type Value } from '../../../core/compose/values.ts'
import type { ServiceSpec } from '../../../node/api/projects/response-schemas.ts'
import { choice } from '../options.ts'
import { flagWithoutEffect } from './flags.ts'

export const pullOptions = {
  pull: choice('Use this pull_policy for all services', ['always', 'missing', 'never', 'policy']),
  'quiet-pull': flagWithoutEffect,
  'quiet-build': flagWithoutEffect,
} as const

/**
 * With `--no-build`, a service with an `image` key pulls that image from a registry. The exception is an image that the
 * cluster has already built under that name for the same service in `deployed`.
 */
export function withImageOptions(
  loaded: LoadedProject,
  {
    pull = 'policy',
    build,
  }: { readonly pull?: string | undefined; readonly build: boolean | undefined },
  deployed: readonly ServiceSpec[],
): LoadedProject {
  const services = loaded.root.entries.get('services')
  if (services?.kind !== 'mapping' || (pull === 'policy' && build === undefined)) return loaded
  const override = (name: string, service: Value): Value => {
    if (service.kind !== 'mapping') return service
    const keys = new Map(service.entries)
    const text = build === true && keys.has('build') ? 'build' : pull
    if (text !== 'policy') keys.set('pull_policy', { kind: 'scalar', at: service.at, text })
    const image = keys.get('image')
    const builtName = deployed.find((each) => each.name === name)?.builtImageName
    if (build === false && image?.kind === 'scalar' && image.text !== builtName)
      keys.delete('build')
    return mappingOf(service.at, keys)
  }
  const entries = [...services.entries].map(([name, each]) => [name, override(name, each)] as const)
  const root = new Map(loaded.root.entries).set('services', mappingOf(services.at, entries))
  return { ...loaded, root: mappingOf(loaded.root.at, root) }
}
