import type { KvQuotaResponse } from '../../../node/api/kv/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { agoText, sizeText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { formatColumns, printResult } from '../output.ts'

const unitBytes: Readonly<Record<string, number>> = {
  MiB: 1_048_576,
  GiB: 1_073_741_824,
}

export const quota = defineCommand({
  command: 'quota [size]',
  describe: 'Show or set the size limit of the store',
  builder: (yargs) =>
    yargs
      .positional('size', {
        type: 'string',
        coerce: bytesOf,
        describe: 'The new limit, such as 512MiB or 2GiB. Every member holds the store in memory',
      })
      .example([
        ['$0 kv quota', ''],
        ['$0 kv quota 2GiB', ''],
      ])
      .epilogue(
        'A part of the quota is reserved for system keys. When the rest is full, writes fail with ' +
          'JGD_STORE_FULL until keys are deleted or the quota is raised. Deletes always work.',
      ),
  handler: async (args) => {
    const { environment, size: quotaBytes } = args
    const node = openNode(args)
    const response =
      quotaBytes === undefined ? await node.getQuota() : await node.setQuota({ quotaBytes })
    printResult(args, response, quotaLines(response, environment.wallMs()))
  },
})

function bytesOf(size: string): number {
  const match = /^(\d{1,6})(MiB|GiB)$/.exec(size)
  const unit = unitBytes[match?.[2] ?? '']
  if (unit === undefined) throw new Error(`"${size}" is not a size such as 512MiB or 2GiB`)
  return Number(match?.[1]) * unit
}

function quotaLines(response: KvQuotaResponse, nowMs: number): string[] {
  const { usedBytes, quotaBytes, reserveBytes, fullSinceMs } = response
  const rows = [
    ['used', sizeText(usedBytes)],
    ['quota', sizeText(quotaBytes)],
    ['reserved for the system', sizeText(reserveBytes)],
    ['full', fullSinceMs === null ? 'no' : `since ${agoText(fullSinceMs, nowMs)}`],
  ]
  return formatColumns(rows)
}
