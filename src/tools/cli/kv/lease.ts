import type { KvLeasesResponse } from '../../../node/api/kv/response-schemas.ts'
import { defineCommand, defineGroup, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { duration, durationMs, tableOptions } from '../options.ts'
import { type Column, printResult, printList } from '../output.ts'

const ttlMsMin = 1000

const leaseId = { type: 'string', demandOption: true, describe: 'The id of the lease' } as const

type LeaseRow = KvLeasesResponse['leases'][number]

const columns: readonly Column<LeaseRow>[] = [
  { name: 'lease', cell: ({ id }) => id },
  { name: 'ttl', cell: ({ ttlMs }) => `${ttlMs / 1000}s` },
  { name: 'keys', cell: ({ keys }) => String(keys) },
]

const grant = defineCommand({
  command: 'grant <ttl>',
  describe: 'Create a lease and print its id',
  builder: (yargs) =>
    yargs
      .positional('ttl', {
        type: 'string',
        demandOption: true,
        coerce: durationMs,
        describe: 'Time to live without a keepalive, such as 30s or 5m; at least 1s',
      })
      .example([
        ['$0 kv lease grant 30s', ''],
        ['$0 kv set app/leader n1 --lease 1f0c…', ''],
      ])
      .epilogue(
        'Keys that are written with --lease are deleted when the lease expires or ' +
          'is revoked. A leader change resets the TTL of every lease.',
      ),
  handler: async (args) => {
    const { ttl: ttlMs } = args
    if (ttlMs < ttlMsMin) throw usageError('the time to live must be at least 1s')
    const lease = await openNode(args).grantKvLease({ ttlMs })
    printResult(args, lease, `${lease.id}\n`)
  },
})

const keepalive = defineCommand({
  command: 'keepalive <id>',
  describe: 'Renew a lease, which resets its TTL',
  builder: (yargs) =>
    yargs
      .positional('id', leaseId)
      .options({ every: duration('Keep renewing it at this interval, until Ctrl-C') })
      .example('$0 kv lease keepalive 1f0c… --every 10s', ''),
  handler: async (args) => {
    const { environment, id, every: intervalMs, json } = args
    const node = openNode(args)
    environment.whenOutputCloses('exit')
    for (;;) {
      const response = await node.renewKvLease(id)
      environment.printLines(json ? `${JSON.stringify(response)}\n` : `lease ${id} renewed\n`)
      if (intervalMs === undefined) return
      await environment.sleep(intervalMs)
      if (environment.signal.aborted) return
    }
  },
})

const revoke = defineCommand({
  command: 'revoke <id>',
  describe: 'End a lease and delete its keys',
  builder: (yargs) => yargs.positional('id', leaseId),
  handler: async (args) => {
    const { id } = args
    const response = await openNode(args).revokeKvLease(id)
    printResult(args, response, `lease ${id} revoked and its keys deleted\n`)
  },
})

const ls = defineCommand({
  command: 'ls',
  describe: 'List leases',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const node = openNode(args)
    const leases: LeaseRow[] = []
    for (let hasMore = true; hasMore;) {
      const page = await node.listKvLeases({ after: leases.at(-1)?.id })
      leases.push(...page.leases)
      hasMore = page.more && page.leases.length > 0
    }
    printList(args, { leases }, columns, leases)
  },
})

export const lease = defineGroup('lease', 'Manage leases, which delete keys when they expire', [
  grant,
  keepalive,
  revoke,
  ls,
])
