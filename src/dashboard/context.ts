/** Preact contexts: the values that components read without receiving them as properties. */
import { createContext } from 'preact'
import type { Graph, Screen } from '../node/api/dashboard/views.ts'

export const CurrentPage = createContext<Pick<Screen, 'name' | 'query'>>({
  name: 'cluster',
  query: {},
})

/** The time of the node, in milliseconds since 1970. The browser's own clock may be wrong. */
export const Now = createContext(0)

/** See `PageChrome.projectServices`. */
export const ProjectServices = createContext<readonly string[]>([])

export interface LogLine {
  /** Increases with each line. */
  readonly id: number
  readonly atMs: number | undefined
  /** The unit that has written the line; undefined for a notice from Jangada itself. */
  readonly unit: string | undefined
  readonly text: string
}

export interface Action {
  /** The text of the action's button, such as `Drain`. */
  readonly label: string
  /** The confirmation dialog. Absent if the action needs no confirmation. */
  readonly question?: { readonly title: string; readonly text: string }
  /** The action is not expected to end well. Its button looks different. */
  readonly isRisky?: true
  /** Resolves with a sentence about the result. Rejects with a human-readable message. */
  run(api: Api): Promise<string>
}

/** Calls the node's API with the browser's credentials. */
export type Api = <ResponseBody>(
  method: string,
  path: string,
  body?: unknown,
) => Promise<ResponseBody>

/** The things that only a browser can do. */
export interface Browser {
  /** The reason why the page is not live; undefined while it is. */
  readonly offline: string | undefined
  readonly hostname: string
  /** Returns the functions that update and remove the drawing. */
  readonly drawGraph: (
    element: HTMLElement,
    graph: Graph,
    onCursor: (index: number | undefined) => void,
  ) => { update(graph: Graph): void; remove(): void }
  /** Calls `onLines` with the latest lines after each change. Returns a function that stops these calls. */
  readonly followLogs: (pattern: string, onLines: (lines: readonly LogLine[]) => void) => () => void
  perform(action: Action): void
}

/** Undefined during server-side rendering. A browser without JavaScript gets only the server-rendered page. */
export const InBrowser = createContext<Browser | undefined>(undefined)
