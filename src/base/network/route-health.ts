/** Whether the clients of a route get an answer, and why not. `core/proxy/health.ts` judges that. */

export interface FirstCause {
  readonly service: string
  /** Such as `db@1.service has failed`. It quotes no file and no output, so it may be public. */
  readonly text: string
  /** The command that repairs it, or tells more. */
  readonly next: string
}

export const routeStates = ['up', 'starting', 'stopped', 'failing', 'down'] as const

export interface RouteHealth {
  readonly state: (typeof routeStates)[number]
  /** Only for `starting`, `failing` and `down`. */
  readonly cause?: FirstCause
}

/** The routes whose clients get errors. Those that are down come first. */
export const outagesIn = <Route extends Pick<RouteHealth, 'state'>>(
  routes: readonly Route[],
): Route[] =>
  ['down', 'failing'].flatMap((wanted) => routes.filter(({ state }) => state === wanted))

export interface JudgedRoute extends RouteHealth {
  readonly owner: string
  readonly host: string
  readonly path: string
  readonly services: readonly string[]
  readonly redirect?: { readonly url: string }
}
