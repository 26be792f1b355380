/** The order in which the services of a project stop: the reverse of `depends_on`, as in Docker Compose. */
import { dependenciesOfFile } from './unit-file.ts'

interface DeployedService {
  readonly name: string
  readonly file: string
  readonly canary?: { readonly otherFile: string }
}

/** Splits the services into stages. A service is in a later stage than all services that depend on it. */
export function stopOrder<Service extends DeployedService>(
  project: string,
  services: readonly Service[],
): readonly (readonly Service[])[] {
  const dependencies = new Map(
    services.map(({ name, file, canary }) => [
      name,
      [file, canary?.otherFile ?? ''].flatMap((each) => dependenciesOfFile(project, each)),
    ]),
  )
  const stages: (readonly Service[])[] = []
  for (let remaining = services; remaining.length > 0;) {
    const needed = new Set(remaining.flatMap(({ name }) => dependencies.get(name) ?? []))
    const stage = remaining.filter(({ name }) => !needed.has(name))
    // A valid Compose file has no dependency cycle, but updating services one at a time can create one.
    if (stage.length === 0) return [...stages, remaining]
    stages.push(stage)
    remaining = remaining.filter(({ name }) => needed.has(name))
  }
  return stages
}
