/** The graphs of a page. Without JavaScript, each graph shows only its latest and its highest value. */
import { h } from 'preact'
import { useContext, useEffect, useRef, useState } from 'preact/hooks'
import {
  type Graph,
  type GraphRange,
  graphRangeSeconds,
  type RequestGraphs,
} from '../node/api/dashboard/views.ts'
import { type Browser, InBrowser, CurrentPage } from './context.ts'
import { urlOf, valueText } from './format.ts'
import { type Markup, tags } from './html.ts'
import { card } from './parts.ts'

const { a, b, div, figcaption, figure, h3, nav, p, span } = tags

export const graphsCard = (graphs: readonly Graph[] | undefined): Markup | undefined =>
  graphs && card('Usage', h(Ranges, null), figures(graphs))

export const requestsCard = (requests: RequestGraphs | undefined): Markup | undefined =>
  requests && card('Requests', h(Ranges, null), h(Choices, requests), figures(requests.graphs))

function Choices({ choices, chosen }: RequestGraphs): Markup {
  const { name, query } = useContext(CurrentPage)
  const link = (filter: string): Markup =>
    a({ href: urlOf(name, { ...query, filter }), 'aria-current': filter === chosen }, filter)
  return nav({ class: 'ranges choices', 'aria-label': 'Host name or service' }, choices.map(link))
}

export const figures = (graphs: readonly Graph[]): Markup =>
  div({ class: 'graphs' }, ...graphs.map((graph) => h(Figure, { key: graph.title, graph })))

function Ranges(): Markup {
  const { name, query } = useContext(CurrentPage)
  const link = (range: GraphRange): Markup =>
    a(
      { href: urlOf(name, { ...query, range }), 'aria-current': range === (query.range ?? '15m') },
      range.replace('m', ' min').replace('h', ' h'),
    )
  const ranges = Object.keys(graphRangeSeconds) as GraphRange[]
  return nav({ class: 'ranges', 'aria-label': 'Time range' }, ranges.map(link))
}

function Figure({ graph }: { readonly graph: Graph }): Markup {
  const [cursor, setCursor] = useState<number | undefined>(undefined)
  const { title, unit, lines } = graph
  const text = (value: number | null | undefined): string =>
    typeof value === 'number' ? valueText(value, unit) : '–'
  const values = lines.map(({ label, values: all }, index) =>
    span(
      { class: `line-${index === 0 && graph.health ? graph.health : index}` },
      b(text(cursor === undefined ? all.findLast((value) => value !== null) : all[cursor])),
      lines.length > 1 ? ` ${label}` : unit === 'cores' && ' cores',
    ),
  )
  const known = lines.flatMap((line) => line.values).filter((value) => value !== null)
  const summary = known.length === 0 ? 'No samples yet' : `At most ${text(Math.max(...known))}`
  const browser = useContext(InBrowser)
  return figure(
    figcaption(h3(title), values),
    browser === undefined || known.length < 2 * lines.length
      ? p({ class: 'plot empty' }, summary)
      : h(Plot, { graph, summary, draw: browser.drawGraph, onCursor: setCursor }),
  )
}

function Plot(properties: {
  readonly graph: Graph
  readonly summary: string
  readonly draw: Browser['drawGraph']
  readonly onCursor: (index: number | undefined) => void
}): Markup {
  const { graph, summary, draw, onCursor } = properties
  const element = useRef<HTMLDivElement>(null)
  const drawing = useRef<ReturnType<typeof draw> | undefined>(undefined)
  useEffect(() => {
    if (element.current !== null) drawing.current = draw(element.current, graph, onCursor)
    return () => drawing.current?.remove()
  }, [])
  useEffect(() => drawing.current?.update(graph), [graph])
  return div({
    class: 'plot',
    ref: element,
    role: 'img',
    'aria-label': `${graph.title}: ${summary}`,
  })
}
