/** Shows the status of units in the form of `systemctl status`. */
import { isJangadaError } from '../../../base/errors.ts'
import type { Needs } from '../../../base/units/resources.ts'
import { subStateText } from '../../../base/units/run-text.ts'
import { isActive } from '../../../base/units/run.ts'
import type { UnitResponse, UnitRow } from '../../../node/api/response-schemas.ts'
import type { GlobalArguments } from '../command.ts'
import { agoText, countText, machineText, sizeText } from '../format.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { printJson } from '../output.ts'
import { readLogs } from './print-logs.ts'
import { resolveUnits } from './unit-names.ts'

/** Prints the status of the units named in `words`, each with the last `lines` lines of its output. */
export async function printUnitStatus(
  args: GlobalArguments,
  words: readonly string[],
  lines: number,
): Promise<void> {
  const { environment, json } = args
  const node = openNode(args)
  const units: UnitResponse[] = []
  for (const name of await resolveUnits(node, words, { templates: true, service: 'instances' })) {
    units.push(await node.getUnit(name))
  }
  if (json) {
    printJson(environment, { units })
    return
  }
  for (const [at, unit] of units.entries()) {
    if (at > 0) environment.printLines('\n')
    environment.printLines(unitLines(unit))
    for (const row of unit.states) {
      environment.printLines(stateLines(row, environment.wallMs()))
      if (row.machine !== null && row.containerId !== undefined && lines > 0) {
        environment.printText(await lastOutput(node, row, row.machine, lines))
      }
    }
  }
}

const line = (label: string, value: string): string => `${label.padStart(10)}: ${value}`

function unitLines(unit: UnitResponse): string[] {
  const { name, hash, desired, summary, isTemplate, isGlobal } = unit
  const description =
    summary === null || summary.description === '' ? '' : ` - ${summary.description}`
  const desiredText = isTemplate ? 'template' : isGlobal ? `${desired}, global` : desired
  const isHostUnit = summary?.runsAs === 'host' || unit.states.some((row) => row.isHostUnit)
  const needs = summary === null ? '' : needsText(summary.needs)
  return [
    `${name}${description}`,
    line('Desired', `${desiredText} (hash ${hash.slice(0, 7)})`),
    ...(summary === null
      ? []
      : [line('Runs as', isHostUnit ? 'host unit, under systemd' : 'container')]),
    ...(needs === '' ? [] : [line('Reserves', needs)]),
    ...(summary === null ? [line('File', 'not readable by this release')] : []),
  ]
}

const needsText = ({ memoryBytes, nanoCpus, ports }: Needs): string =>
  [
    ...(memoryBytes === 0 ? [] : [`${sizeText(memoryBytes)} of memory`]),
    ...(nanoCpus === 0 ? [] : [`${Number((nanoCpus / 1e9).toFixed(2))} processors`]),
    ...ports.map(({ port, ip }) => `port ${ip === '' ? '' : `${ip}:`}${port}`),
  ].join(', ')

function stateLines(row: UnitRow, nowMs: number): string[] {
  const since =
    row.sinceMs === undefined || row.sinceMs === 0 ? '' : `, ${agoText(row.sinceMs, nowMs)}`
  const lastExit =
    row.outOfMemory === true && isActive(row) ? ', the last one after running out of memory' : ''
  const restarts = row.restarts === 0 ? '' : `, ${countText(row.restarts, 'restart')}${lastExit}`
  const image = row.imageDigest === undefined ? row.image : `${row.image} (${row.imageDigest})`
  return [
    ...(row.machine === null
      ? []
      : [line('Machine', machineText(row.machine, row.machineAddress, { full: true }))]),
    line('Active', `${row.active} (${subStateText(row)})${since}${restarts}`),
    ...(row.oldRun?.isReady ? [line('Update', 'the old container still serves')] : []),
    ...(row.health === undefined ? [] : [line('Health', row.health)]),
    ...(row.message === '' ? [] : [line('Message', row.message)]),
    ...(row.containerId === undefined
      ? []
      : [line(row.isHostUnit ? 'Invocation' : 'Container', row.containerId.slice(0, 12))]),
    ...(image === undefined ? [] : [line('Image', image)]),
  ]
}

/**
 * The last lines of a unit's output. If the output cannot be read, the result is the error text, so that the
 * rest of the status is still shown.
 */
async function lastOutput(
  node: NodeClient,
  { name }: UnitRow,
  machine: string,
  lines: number,
): Promise<string> {
  let output = ''
  try {
    for await (const records of readLogs(node, { unit: [name], machine, tail: lines })) {
      for (const record of records) {
        if (record.kind === 'line') output += `${record.text}\n`
        // The status says where the unit is, so notices that it waits for a machine are left out.
        else if (record.kind === 'notice' && record.code !== 'waiting')
          output += `jangada: ${record.message}\n`
      }
    }
  } catch (error) {
    if (!isJangadaError(error)) throw error
    output += `cannot read the output: ${error.message} (${error.code})\n`
  }
  return output === '' ? '' : `\n${output}`
}
