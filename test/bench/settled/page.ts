/** Writes the page `docs/bench/settled.md` with the results of the bench. */
import { median, worst } from '../figures.ts'
import type { HostRow, IdleClusterReport } from './settled.ts'
import { kinds } from './usage.ts'

export interface RunInfo {
  readonly commit: string
  /** The number of processors, their model, and the load before the bench. */
  readonly machine: string
}

const lineLengthMax = 110

const formatWhole = (value: number): string =>
  value.toLocaleString('en', { maximumFractionDigits: 0 })
const formatPercent = (value: number): string => `${value.toFixed(2)} %`
const formatRate = (value: number): string => `${value.toFixed(1)} KB/s`

export function idleClusterPage(report: IdleClusterReport, { commit, machine }: RunInfo): string {
  const { units, seconds, hosts, startedInMs, revisions, changed, activeWhileIdle } = report
  const sum = (of: (row: HostRow) => number): number => hosts.reduce((all, row) => all + of(row), 0)
  const reconciliations = changed.flatMap(({ activeAgents }) =>
    activeAgents.map((agent) => agent.reconciliations),
  )
  const requests = changed.flatMap(({ activeAgents }) =>
    activeAgents.map((agent) => agent.requests),
  )
  const exactlyOne = changed.filter(({ activeAgents }) => activeAgents.length === 1).length
  return `# An idle cluster

${paragraph(`\`npm run bench -- settled --units ${units} --seconds ${seconds} --changes ${changed.length} --out FILE\`: five simulated
  hosts, each with its own engine, run ${formatWhole(units)} idle units (\`busybox\`, two processes each, without a network). All
  units were running ${(startedInMs / 1000).toFixed(0)} s after the request to start them. After another half minute the bench read the kernel's counters, changed
  nothing for ${seconds} s, and read them again. Then it stopped or started units, one at a time. After each change it
  waited until all agents had been idle for two seconds, and read the counters of every agent
  (\`jangada_agent_reconciles_total\`, \`jangada_engine_calls_total\`).`)}

At ${commit}, on ${machine}.

## Without changes

Processor time, in percent of one processor:

${table(
  ['', ...hosts.map(({ host, role }) => `${host}, ${role}`), 'all'],
  [
    ['units', ...hosts.map((row) => formatWhole(row.units)), formatWhole(sum((row) => row.units))],
    ...kinds.map((kind) => [
      kind === 'jangada' ? '**jangada**' : kind,
      ...hosts.map((row) => formatPercent(row.cpu[kind])),
      formatPercent(sum((row) => row.cpu[kind])),
    ]),
    ['resident memory of the node', ...hosts.map((row) => `${row.memoryMb.toFixed(0)} MB`), ''],
    ['sent', ...hosts.map((row) => formatRate(row.sentKb)), formatRate(sum((row) => row.sentKb))],
    [
      'received',
      ...hosts.map((row) => formatRate(row.receivedKb)),
      formatRate(sum((row) => row.receivedKb)),
    ],
    [
      'written to the log',
      ...hosts.map((row) => formatRate(row.walKb)),
      formatRate(sum((row) => row.walKb)),
    ],
    [
      'log fsyncs per minute',
      ...hosts.map((row) => formatWhole(row.syncs * 60)),
      formatWhole(sum((row) => row.syncs) * 60),
    ],
  ],
)}

${paragraph(`The row \`jangada\` covers the agent and the Raft member, which share one process. The row \`rest\` covers all other processes of the
  host. Only the nodes send data over the network. The store had ${formatWhole(revisions)} transactions in these ${seconds} s. Agents that did
  more than their periodic work: ${activeWhileIdle.length}.`)}

## One unit is changed

${table(
  ['', ''],
  [
    ['changes, each a stop or a start of one unit', formatWhole(changed.length)],
    ['changes after which exactly one agent acted', formatWhole(exactlyOne)],
    [
      'agents that acted after one change, maximum',
      formatWhole(worst(changed.map(({ activeAgents }) => activeAgents.length))),
    ],
    [
      'reconciliations of an agent that acted, median and maximum',
      `${median(reconciliations)}, ${worst(reconciliations)}`,
    ],
    [
      'engine requests of an agent that acted, median and maximum',
      `${median(requests)}, ${worst(requests)}`,
    ],
  ],
)}

A reconciliation compares the units that should run with the containers that are running. \`test/node/agent/settled.sim.test.ts\`
checks in simulated time that no other agent reconciles.
`
}

/** Breaks the lines of a paragraph after at most 110 characters. */
function paragraph(text: string): string {
  const lines = ['']
  for (const word of text.split(/\s+/)) {
    const line = `${lines.at(-1)} ${word}`.trimStart()
    if (line.length > lineLengthMax) lines.push(word)
    else lines[lines.length - 1] = line
  }
  return lines.join('\n')
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`
  return [line(head), line(head.map(() => '---')), ...rows.map(line)].join('\n')
}
