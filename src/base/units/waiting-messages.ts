/** The messages of a unit that cannot start until an operator provides a volume, or provides or starts another unit. */

export const missingServiceMessage = (service: string): string =>
  `needs ${service} on this machine: load it, and place both together with MachineOf=`

export const containerServiceMessage = (service: string): string =>
  `cannot activate the container unit ${service}: add RunAs=host to it`

/** This text must not change: stored unit states contain it, and agents of later releases read those states. */
const stoppedRequirementMarker = ', which was stopped: '

export const stoppedRequirementMessage = (unit: string): string =>
  `needs ${unit}${stoppedRequirementMarker}start that unit`

/** Whether the message reports that a user has stopped a required unit. */
export const isStoppedRequirementMessage = (message: string): boolean =>
  message.startsWith('needs ') && message.includes(stoppedRequirementMarker)

export const missingVolumeMessage = (volume: string, machine: string): string =>
  `volume ${volume} is missing on ${machine}: it was removed, or the container engine has started without its disk. ` +
  `Next: mount the disk and restart the engine, or use "jangada volume failover" or "jangada volume import". To start with an empty volume: ` +
  `jangada volume forget ${volume} --machine ${machine}`

export const missingPathMessage = (volume: string, machine: string, path: string): string =>
  `volume ${volume} is missing on ${machine}: ${path} was removed, or its disk is not mounted. ` +
  `Next: restore it. To start with an empty directory: jangada volume forget ${volume} --machine ${machine}`

export const otherVolumeOptionsMessage = (volume: string, machine: string): string =>
  `volume ${volume} exists on ${machine} with other driver options, which the engine cannot change. Next: ` +
  'write the earlier options, or give the volume a new name'

export const noPoolMessage = (volume: string, cause: string): string =>
  `volume ${volume} needs the pool: ${cause}`

/** This wait ends without an operator, and so does the next one. */
export const lockedVolumeMessage = (volume: string): string =>
  `it waits while its volume ${volume} is copied`

export const poolingMessage = (volume: string): string =>
  `it waits until volume ${volume} is in the pool`

export const isPoolingMessage = (message: string): boolean =>
  /^it waits until volume \S+ is in the pool$/.test(message)

/** Whether an agent has reported one of the other messages. */
export const waitsForOperator = (message: string): boolean =>
  isStoppedRequirementMessage(message) ||
  /^volume \S+ (?:is missing on|needs the pool:|exists on \S+ with other driver options,) /.test(
    message,
  ) ||
  /^(?:needs \S+ on this machine|cannot activate the container unit \S+): /.test(message)
