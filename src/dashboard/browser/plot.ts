/** Draws a graph with uPlot, in the colours of the style sheet. */
import UPlot from 'uplot'
import type { Graph } from '../../node/api/dashboard/views.ts'
import type { Browser } from '../context.ts'
import { valueText } from '../format.ts'

const font = '11px Inter, system-ui, sans-serif'
/** The steps of an axis of sizes, so that its labels are round in KiB and MiB. */
const powersOfTwo = Array.from({ length: 50 }, (_, power) => 2 ** power)
/** The least top of an axis. Without it, the noise of an idle unit would fill the graph. */
const floors = { cores: 0.01, bytes: 1_048_576, 'bytes/s': 1024 }

const colour = (name: string) => (): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`)

const dataOf = ({ startMs, stepMs, lines }: Graph): UPlot.AlignedData => [
  (lines[0]?.values ?? []).map((_, at) => (startMs + at * stepMs) / 1000),
  ...lines.map(({ values }) => [...values]),
]

const timeLabels = (_: UPlot, seconds: number[], _axis: number, _space: number, step: number) =>
  seconds.map((at) => new Date(1000 * at).toTimeString().slice(0, step < 60 ? 8 : 5))

function axesOf({ unit }: Graph): UPlot.Axis[] {
  const common = { font, stroke: colour('quiet'), ticks: { show: false }, gap: 4 }
  return [
    { ...common, size: 22, space: 70, grid: { show: false }, values: timeLabels },
    {
      ...{ ...common, size: unit === 'cores' ? 40 : 58, space: 24 },
      ...(unit.startsWith('bytes') && { incrs: powersOfTwo }),
      grid: { stroke: colour('rule'), width: 1 },
      values: (_, values) => values.map((value) => valueText(value, unit).replace('/s', '')),
    },
  ]
}

export const drawGraph: Browser['drawGraph'] = (element, graph, onCursor) => {
  const size = () => ({ width: element.clientWidth, height: element.clientHeight })
  const lines = graph.lines.map((_, at) => ({
    ...{ stroke: colour(`line-${at}`), width: 1.5, points: { show: false } },
    ...(at === 0 && { fill: colour('area') }),
  }))
  const options: UPlot.Options = {
    ...size(),
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_, _min, max) => [0, 1.1 * Math.max(max, floors[graph.unit])] } },
    series: [{}, ...lines],
    axes: axesOf(graph),
    hooks: { setCursor: [({ cursor }) => onCursor(cursor.idx ?? undefined)] },
  }
  const plot = new UPlot(options, dataOf(graph), element)
  const resizes = new ResizeObserver(() => plot.setSize(size()))
  resizes.observe(element)
  const scheme = matchMedia('(prefers-color-scheme: dark)')
  const redraw = (): void => plot.redraw(false)
  scheme.addEventListener('change', redraw)
  return {
    update: (next) => plot.setData(dataOf(next)),
    remove: () => {
      resizes.disconnect()
      scheme.removeEventListener('change', redraw)
      plot.destroy()
    },
  }
}
