/** Compares the reports of Docker Compose and of Jangada, and decides which differences are silent. */
import type { Reports } from './compose-probe.ts'

export interface Difference {
  /** `SERVICE/REPLICA` */
  readonly container: string
  readonly fact: string
  readonly compose: string | undefined
  readonly jangada: string | undefined
}

/** Matches `FACT: COMPOSE → JANGADA`, where `-` stands for a missing fact. docs/how-to/compose.md has the same list. */
const intended: readonly (readonly [RegExp, reason: string])[] = [
  [/^variable JANGADA_(?:UNIT|GENERATION|MACHINE): - →/, 'a container learns where it runs'],
  [/Labels\.(?:jangada|com\.docker\.compose)\.\S+: (?:- →|.* → -$)/, "each program's own records"],
  [/Labels\.compose\.external-volume\.\S+: - → "true"$/, 'a label marks an external volume'],
  [/^Config\.(?:Attach\w+|StopTimeout)|^HostConfig\.RestartPolicy/, 'the agent restarts and stops'],
  [/^HostConfig\.LogConfig\.Config\.max-(?:file|size): - →/, 'logs are rotated by default'],
  [/^HostConfig\.Ulimits: (?!.*nofile.* → ).*nofile/, 'open files have a default limit'],
  [/^limit open files.* → .*\b524288\b/, 'open files have a default limit'],
  [/^network \S+bridge\.name: - →/, "the node's firewall rules know a bridge by its name"],
  [/^file \S+ -r[w-](.)r[w-](.)r[w-](.) \S+ → -r-\1r-\2r-\3 0:0$/, 'root owns a public config'],
  [/^mount \/(?:run\/secrets\/\S+|own|text|one): - → ro$/, 'a text is mounted, not copied'],
  [/^file \S+ \S*[sStT]\S* (\S+) → \S+ \1$/, 'uploads lose setuid, setgid and sticky'],
  [/^source \/b\b/, 'a volume with "o: bind" is mounted as its path'],
  [/^\S+ \S+\/\.jangada\.Dockerfile: - →/, 'the engine finds the Dockerfile in the context'],
  [/^Config\.Labels\.deploy\.labels\.\S+: - →/, 'proxies read the labels of a service'],
  [/^file \/(?:run\/secrets\/)?one: \S+ 0:0 → -r--r--[r-]-- /, '"uid", "gid" and "mode" apply'],
  [/^content \S*\/one: - → d41d8cd98f00b204e9800998ecf8427e/, '/dev/null becomes an empty file'],
  [/^variable (?:FLOAT_\w+|DATE):/, 'a date or a number stays as it is written'],
]

/** A warning that matches the first pattern explains the differences of its service that match the second. */
const warned: readonly (readonly [warning: RegExp, difference: RegExp])[] = [
  [/gets a volume that starts/, /^(?:file|content) /],
  [/link_local_ips/, /LinkLocalIPs/],
  [/publishes no ports/, /^(?:Config\.ExposedPorts|HostConfig\.PortBindings)/],
  [/would first try to pull/, /^(?:file|content) \/(?:built|marker)|^(?:arguments|variable|user)/],
]

const lineOf = ({ fact, compose = '-', jangada = '-' }: Difference): string =>
  `${fact}: ${compose} → ${jangada}`

export const describeDifference = (difference: Difference): string =>
  `${difference.container} ${lineOf(difference)}`

export function differencesOf(compose: Reports, jangada: Reports): Difference[] {
  const keysOf = (...maps: ReadonlyMap<string, unknown>[]) =>
    [...new Set(maps.flatMap((each) => [...each.keys()]))].toSorted()
  return keysOf(compose, jangada).flatMap((container) => {
    const a = compose.get(container)
    const b = jangada.get(container)
    if (a === undefined || b === undefined)
      return { container, fact: 'container', compose: a && 'runs', jangada: b && 'runs' }
    return keysOf(a, b)
      .map((fact) => ({ container, fact, compose: a.get(fact), jangada: b.get(fact) }))
      .filter((each) => each.compose !== each.jangada)
  })
}

/** `silent`, `warned`, or the reason why the difference is intended. `output` is that of `jangada compose up`. */
export function verdictOf(difference: Difference, output: string): string {
  const line = lineOf(difference)
  const [service] = difference.container.split('/')
  const warnings = output
    .split('\n')
    .filter((each) => each.startsWith('warning:'))
    .filter((each) => (/ services\.([\w-]+)/.exec(each)?.[1] ?? service) === service)
  const isWarned = warned.some(
    ([warning, explained]) => explained.test(line) && warnings.some((each) => warning.test(each)),
  )
  return intended.find(([pattern]) => pattern.test(line))?.[1] ?? (isWarned ? 'warned' : 'silent')
}
