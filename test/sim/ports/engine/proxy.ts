/** The private entry point of the proxies on a simulated machine, as `wget` in their containers shows it. */
import { proxyService } from '../../../../src/base/network/proxy.ts'
import { healthAddress, routesFile } from '../../../../src/core/proxy/traefik.ts'
import type { ExecProcess } from '../../../../src/ports/engine/containers.ts'
import type { SimulatedSecretFiles } from '../secret-files.ts'

interface Routes {
  readonly http?: {
    readonly routers: Record<
      string,
      { entryPoints: string[]; rule: string; service: string; middlewares?: string[] }
    >
    readonly middlewares: Record<string, { headers?: { customResponseHeaders?: object } }>
  }
}

export class SimulatedProxy {
  /** A test replaces this function to supply the text of `/metrics`. */
  metricsOf: (containerId: string) => string = () => ''
  /** While set, the proxies serve these routes, as if they were slow to read their file. */
  staleText: string | undefined
  readonly #files: SimulatedSecretFiles

  constructor(files: SimulatedSecretFiles) {
    this.#files = files
  }

  /** The routes that the proxies serve. */
  get routesText(): string | undefined {
    return (
      this.staleText ?? this.#files.contentAt(`/run/secrets-of/${proxyService}/${routesFile.name}`)
    )
  }

  /** Undefined if the command is no request to the entry point. */
  exec(containerId: string, command: readonly string[]): ExecProcess | undefined {
    const url = URL.parse(command.at(-1) ?? '')
    if (command[0] !== 'wget' || url?.host !== healthAddress) return undefined
    const { http } = JSON.parse(this.routesText ?? '{}') as Routes
    const router = Object.values(http?.routers ?? {}).find(
      ({ entryPoints, rule }) =>
        entryPoints.includes('health') && rule === `Path(\`${url.pathname}\`)`,
    )
    if (router === undefined) return ended(1, '  HTTP/1.1 404 Not Found\n', '')
    const body = router.service === 'prometheus@internal' ? this.metricsOf(containerId) : 'OK'
    const headers = (router.middlewares ?? [])
      .flatMap((name) =>
        Object.entries(http?.middlewares[name]?.headers?.customResponseHeaders ?? {}),
      )
      .map(([name, value]) => `  ${name}: ${value}\n`)
    return ended(0, `  HTTP/1.1 200 OK\n${headers.join('')}`, body)
  }
}

function ended(exitCode: number, stderr: string, stdout: string): ExecProcess {
  async function* output(): ExecProcess['output'] {
    yield { stream: 'stderr', bytes: Buffer.from(stderr) }
    yield { stream: 'stdout', bytes: Buffer.from(stdout) }
  }
  return {
    output: output(),
    write: async () => undefined,
    end: () => undefined,
    resize: async () => undefined,
    exitCode: async () => exitCode,
  }
}
