/** Draws a graph with uPlot, in the colours of the style sheet. */
import UPlot from 'uplot'
import type { Graph } from '../../node/api/dashboard/views.ts'
import type { Browser } from '../context.ts'
import { valueText } from '../format.ts'

const font = '11px Inter, system-ui, sans-serif'
/** The tick intervals for an axis of byte sizes, so that its labels are round numbers in KiB and MiB. */
const powersOfTwo = Array.from({ length: 50 }, (_, power) => 2 ** power)
/** The tick intervals for an axis that counts a job's rows: whole numbers only. */
const wholeSteps = Array.from({ length: 7 }, (_, power) =>
  [1, 2, 5].map((digit) => digit * 10 ** power),
).flat()
/**
 * The tick intervals for the time axis, in seconds. uPlot's default intervals are further apart, and can leave a graph
 * of three minutes without a label.
 */
const timeSteps = [
  ...[1, 60].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((count) => count * unit)),
  ...[1, 2, 3, 6, 12, 24, 48, 168, 672, 4032].map((hours) => hours * 3600),
]
/**
 * The y axis reaches at least this value, for each unit of measurement. Otherwise the noise of an idle workload would
 * fill the graph.
 */
const axisTopMin = {
  cores: 0.01,
  bytes: 1_048_576,
  'bytes/s': 1024,
  rows: 1,
  'rows/s': 1e-4,
  'requests/s': 1,
  ms: 10,
}

const colour = (name: string) => (): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`)

const dataOf = ({ times, lines }: Graph): UPlot.AlignedData => [
  'stepMs' in times
    ? (lines[0]?.values ?? []).map((_, at) => (times.startMs + at * times.stepMs) / 1000)
    : times.map((atMs) => atMs / 1000),
  ...lines.map(({ values }) => [...values]),
]

const timeLabels = (_: UPlot, seconds: number[], _axis: number, _space: number, step: number) =>
  seconds.map((at) => {
    const time = new Date(1000 * at)
    return step >= 86_400
      ? time.toDateString().slice(4, 10)
      : time.toTimeString().slice(0, step < 60 ? 8 : 5)
  })

function axesOf({ unit }: Graph): UPlot.Axis[] {
  const common = { font, stroke: colour('quiet'), ticks: { show: false }, gap: 4 }
  return [
    { ...common, size: 22, space: 62, incrs: timeSteps, grid: { show: false }, values: timeLabels },
    {
      ...common,
      size: unit === 'cores' ? 40 : 58,
      space: 24,
      ...(unit.startsWith('bytes') && { incrs: powersOfTwo }),
      ...(unit === 'rows' && { incrs: wholeSteps }),
      grid: { stroke: colour('rule'), width: 1 },
      values: (_, values) => values.map((value) => valueText(value, unit).replace('B/s', 'B')),
    },
  ]
}

/** A dashed line for each mark, with its label if that has room. */
function drawMarks(plot: UPlot, { marks = [] }: Graph): void {
  const { ctx: canvas, bbox } = plot
  const pixel = UPlot.pxRatio
  canvas.save()
  canvas.font = font.replace('11', String(11 * pixel))
  canvas.textAlign = 'left'
  canvas.textBaseline = 'top'
  canvas.fillStyle = colour('quiet')()
  canvas.strokeStyle = canvas.fillStyle
  canvas.lineWidth = pixel
  canvas.setLineDash([3 * pixel, 3 * pixel])
  let nextX = Infinity
  for (const { atMs, label } of marks.toSorted((a, b) => b.atMs - a.atMs)) {
    const x = Math.min(plot.valToPos(atMs / 1000, 'x', true), bbox.left + bbox.width)
    if (x < bbox.left) continue
    canvas.beginPath()
    canvas.moveTo(x, 0)
    canvas.lineTo(x, bbox.top + bbox.height)
    canvas.stroke()
    if (x + 4 * pixel + canvas.measureText(label).width < nextX)
      canvas.fillText(label, x + 3 * pixel, 0)
    nextX = x
  }
  canvas.restore()
}

export const drawGraph: Browser['drawGraph'] = (element, graph, onCursor) => {
  let current = graph
  const size = () => ({ width: element.clientWidth, height: element.clientHeight })
  const lines = graph.lines.map((_, at) => ({
    stroke: colour(at === 0 && graph.health ? graph.health : `line-${at}`),
    width: 1.5,
    points: { show: false },
    ...(at === 0 && { fill: colour(graph.health ? `${graph.health}-area` : 'area') }),
  }))
  const options: UPlot.Options = {
    ...size(),
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_, _min, max) => [0, 1.1 * Math.max(max, axisTopMin[graph.unit])] } },
    series: [{}, ...lines],
    axes: axesOf(graph),
    hooks: {
      draw: [(drawn) => drawMarks(drawn, current)],
      setCursor: [({ cursor }) => onCursor(cursor.idx ?? undefined)],
    },
  }
  const plot = new UPlot(options, dataOf(graph), element)
  const resizes = new ResizeObserver(() => plot.setSize(size()))
  resizes.observe(element)
  const scheme = matchMedia('(prefers-color-scheme: dark)')
  const redraw = (): void => plot.redraw(false)
  scheme.addEventListener('change', redraw)
  return {
    update: (next) => {
      current = next
      plot.setData(dataOf(next))
    },
    remove: () => {
      resizes.disconnect()
      scheme.removeEventListener('change', redraw)
      plot.destroy()
    },
  }
}
