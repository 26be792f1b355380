/** Turns a generated cluster into records of the store: machines, and units with their files. */
import { createHash } from 'node:crypto'
import { machines, units } from '../../../src/core/records/keyspace.ts'
import { binaryFeatureLevel } from '../../../src/core/records/features.ts'
import type { SchedulerMachine, SchedulerUnit } from '../../../src/core/placement/types.ts'
import type { Operation } from '../../../src/core/store/types.ts'

const nanosPerCpu = 1e9

export function machinePut(
  { id, metadata, capacity }: SchedulerMachine,
  status: 'ready' | 'lost',
): Operation {
  return machines.put(
    {
      v: 1,
      id,
      metadata,
      status,
      statusSinceMs: 0,
      name: id.slice(-8),
      address: '127.0.0.1',
      keyHash: id + id,
      bootId: id,
      cpus: capacity.nanoCpus / nanosPerCpu,
      memoryBytes: capacity.memoryBytes,
      roleCeiling: 'worker',
      durable: true,
      version: '0.0.0',
      featureLevel: binaryFeatureLevel,
      architecture: 'amd64',
      liveRestore: true,
    },
    id,
  )
}

export function unitPut(unit: SchedulerUnit, desired: 'launched' | 'inactive'): Operation {
  const file = fileOf(unit)
  // This is cheaper than the real unit hash. Any hash will do, because the leader only compares hashes.
  const hash = createHash('sha1').update(file).digest('hex')
  const record = { v: 1, name: unit.name, file, hash, desired, submittedMs: 0 } as const
  return units.put(record, unit.name)
}

function fileOf({ rules, needs }: SchedulerUnit): string {
  const { machineId, metadata, priority, strategy } = rules
  const ports = needs.ports.map(({ port }) => `-p ${port.split('/')[0]}:80 `).join('')
  const optionLines = (option: string, values: readonly string[]): string[] =>
    values.map((value) => `${option}=${value}`)
  return [
    '[Service]',
    `ExecStart=/usr/bin/docker run ${ports}example/app:1.2`,
    'Restart=always',
    '[X-Fleet]',
    ...(rules.global ? ['Global=true'] : []),
    ...optionLines('MachineID', machineId === undefined ? [] : [machineId]),
    ...optionLines('MachineOf', rules.machineOf),
    ...optionLines('Conflicts', rules.conflicts),
    ...optionLines('Replaces', rules.replaces),
    ...Object.entries(metadata).flatMap(([key, values]) =>
      values.map((value) => `MachineMetadata=${key}=${value}`),
    ),
    ...optionLines('Spread', rules.spread),
    ...rules.prefer.map(({ key, value, weight }) => `Prefer=${key}=${value}:${weight}`),
    ...(strategy === 'pack' ? ['Strategy=pack'] : []),
    `Priority=${priority}`,
    ...(needs.memoryBytes > 0 ? [`Memory=${needs.memoryBytes}`] : []),
    ...(needs.nanoCpus > 0 ? [`Cpus=${needs.nanoCpus / nanosPerCpu}`] : []),
    '',
  ].join('\n')
}
