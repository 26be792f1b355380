/** The messages of a timer, path or socket that cannot start until an operator provides the service that it activates. */

export const missingServiceMessage = (service: string): string =>
  `needs ${service} on this machine: load it, and place both together with MachineOf=`

export const containerServiceMessage = (service: string): string =>
  `cannot activate the container unit ${service}: add RunAs=host to it`

/** Whether an agent has reported one of these messages. Agents of older releases report the same texts. */
export const isActivationMessage = (message: string): boolean =>
  /^(?:needs \S+ on this machine|cannot activate the container unit \S+): /.test(message)
