/** Reads a Compose file with Docker Compose itself. This needs no engine. */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import path from 'node:path'

type ByName<T> = Readonly<Record<string, T>>

/** The keys of `docker compose config --format json` that are compared. */
export interface Reference {
  readonly services: ByName<ReferenceService>
  readonly secrets?: ByName<Declared>
  readonly volumes?: ByName<Declared & { readonly driver?: string; readonly driver_opts?: object }>
  readonly configs?: Reference['secrets']
  readonly networks?: ByName<
    Declared & { readonly driver?: string; readonly ipam?: { readonly config?: unknown } }
  >
}

interface Declared {
  readonly name: string
  readonly external?: boolean
}

export interface ReferenceService {
  readonly image?: string
  readonly container_name?: string
  readonly hostname?: string
  readonly user?: string
  readonly init?: boolean
  readonly pid?: string
  readonly scale?: number
  readonly links?: readonly string[]
  readonly secrets?: readonly { readonly source: string; readonly target?: string }[]
  readonly configs?: ReferenceService['secrets']
  readonly entrypoint?: readonly string[] | null
  readonly command?: readonly string[] | null
  readonly environment?: ByName<string | null>
  readonly labels?: ByName<string>
  readonly healthcheck?: { readonly test?: readonly string[]; readonly disable?: boolean }
  readonly depends_on?: ByName<{ readonly condition: string }>
  readonly network_mode?: string
  readonly networks?: ByName<{
    readonly aliases?: readonly string[]
    readonly ipv4_address?: string
  } | null>
  readonly ports?: readonly {
    readonly host_ip?: string
    readonly mode?: string
    readonly published?: string
    readonly target: number
    readonly protocol: string
  }[]
  readonly volumes?: readonly {
    readonly type: string
    readonly source?: string
    readonly target: string
    readonly read_only?: boolean
  }[]
  readonly deploy?: {
    readonly replicas?: number
    readonly placement?: { readonly constraints?: readonly string[] }
  }
}

export const project = 'corpus'
/** The environment of the user who runs a file. */
export const variables = { HOME: '/home/user' }

/** Undefined when Docker Compose refuses the file. */
export function referenceOf(program: string, file: string): Reference | undefined {
  const cwd = path.dirname(file)
  const args = ['-p', project, '-f', file, 'config', '--format', 'json']
  const env = { ...variables, PWD: cwd }
  const { status, stdout } = spawnSync(program, args, { cwd, env, encoding: 'utf8' })
  if (status !== 0) return undefined
  // Compose writes each dollar sign twice, so that its output is a valid Compose file.
  return { services: {}, ...(JSON.parse(stdout.replaceAll('$$', '$')) as Partial<Reference>) }
}

/** The keys of the output that name files. `docker compose config` does not check that these exist. */
interface NamedFiles {
  readonly services: ByName<{ readonly build?: { context: string; dockerfile?: string } }>
  readonly secrets?: ByName<{ readonly file?: string; readonly environment?: string }>
  readonly configs?: NamedFiles['secrets']
}

/** Whether the repository has the Dockerfiles, secrets and configs of the project. Jangada has no say in this. */
export function isComplete(reference: Reference): boolean {
  const { services, secrets, configs } = reference as NamedFiles
  const dockerfiles = Object.values(services).flatMap(({ build }) =>
    build?.dockerfile !== undefined && path.isAbsolute(build.context)
      ? path.resolve(build.context, build.dockerfile)
      : [],
  )
  const files = [secrets, configs].flatMap((all = {}) => Object.values(all))
  return [...dockerfiles, ...files.flatMap(({ file }) => file ?? [])].every(existsSync)
}
