/**
 * `ForeignDhcpServer`: a DHCP server outside the cluster answers on a subnet on which this node is meant to be the only
 * DHCP server.
 */
import type { ActiveCondition } from './active-condition.ts'

export interface ForeignServer {
  /** The server's IPv4 address. */
  readonly server: string
  /** The subnet, such as `10.77.0.0/24`. */
  readonly subnet: string
}

/** `name`: the machine's name in the message. */
export const foreignServerCondition = (
  { server, subnet }: ForeignServer,
  name: string,
): ActiveCondition => ({
  type: 'ForeignDhcpServer',
  reason: 'OtherServerAnswers',
  message:
    `the DHCP server ${server} answers on ${subnet}, where ${name} assigned the addresses, so machines may get wrong ` +
    `addresses or fail to boot. Next: switch that server off, or leave the addresses to it: jangada subnets set ${subnet} dhcp=proxy`,
})
