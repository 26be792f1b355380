/** Parses the argument that names the template or service to scale, and formats an autoscaler's metrics. */
import { templateOfService } from '../../../base/units/projects.ts'
import { withServiceSuffix } from '../../../core/units/names.ts'
import type {
  AutoscalerRow,
  MetricReading,
} from '../../../node/api/autoscalers/response-schemas.ts'
import { usageError } from '../command.ts'
import { sizeText } from '../format.ts'
import type { NodeClient } from '../node-client.ts'
import { completes } from '../options.ts'
import type { Column } from '../output.ts'
import { translateNames } from '../units/unit-names.ts'

export const targetPositional = {
  type: 'string',
  demandOption: true,
  describe: 'A template such as web@, or PROJECT/SERVICE',
  ...completes('units'),
} as const

/** The template name for `web@`, `shop-web` or `shop/web`. It is also the autoscaler's name. Throws JGD_USAGE. */
export async function templateOf(node: NodeClient, target: string): Promise<string> {
  const [, project, service] = /^([\w-]+)\/([\w.-]+)$/.exec(target) ?? []
  if (project !== undefined && service !== undefined) return templateOfService(project, service)
  const [word = target] = await translateNames(node, [target], {
    service: 'template',
    mayBeGone: true,
  })
  const name = withServiceSuffix(word)
  if (/^[^/@]+@\.service$/.test(name)) return name
  // The error does not quote the argument, because the user may have passed a URL with a password by mistake.
  throw usageError('the target must be a template such as web@, or PROJECT/SERVICE')
}

const amountText = (metric: MetricReading['metric'], amount: number): string =>
  metric === 'memory' ? sizeText(Math.round(amount)) : String(Number(amount.toFixed(3)))

/** For example `cpu 70%, url 10 per instance from http://queue:8080`. */
export function metricsText(row: AutoscalerRow): string {
  const usage = (['cpu', 'memory'] as const).flatMap((metric) => {
    const { value, unit } = row[metric] ?? {}
    if (value === undefined) return []
    return `${metric} ${unit === 'percent' ? `${value}%` : amountText(metric, value)}`
  })
  const url = row.url ? [`url ${row.url.perInstance} per instance from ${row.url.origin}`] : []
  const requests = row.requests === undefined ? [] : [`requests ${row.requests}/s`]
  return [...usage, ...requests, ...url].join(', ')
}

export const readingColumns: readonly Column<MetricReading>[] = [
  { name: 'metric', cell: ({ metric }) => metric },
  {
    name: 'value',
    cell: ({ metric, result }) =>
      result
        ? `${amountText(metric, result.value)} ${metric === 'url' || metric === 'requests' ? 'in all' : 'each'}`
        : '',
  },
  { name: 'target', cell: ({ metric, target }) => `${amountText(metric, target)} each` },
  { name: 'needs', cell: ({ result }) => String(result?.needed ?? '') },
  { name: 'note', cell: ({ note }) => note, colour: ({ result }) => (result ? undefined : 'red') },
]
