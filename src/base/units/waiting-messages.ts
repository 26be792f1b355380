/** The messages of a unit that cannot start until an operator provides or starts another unit. */

export const missingServiceMessage = (service: string): string =>
  `needs ${service} on this machine: load it, and place both together with MachineOf=`

export const containerServiceMessage = (service: string): string =>
  `cannot activate the container unit ${service}: add RunAs=host to it`

export const stoppedRequirementMessage = (unit: string): string =>
  `needs ${unit}, which was stopped: start that unit`

/** Whether an agent has reported one of these messages. Agents of older releases report the same texts. */
export const waitsForOperator = (message: string): boolean =>
  /^(?:needs \S+ (?:on this machine|which was stopped)|cannot activate the container unit \S+): /.test(
    message,
  )
