/** Host ports of simulated containers. Only one running container can bind a port. */
import type { ContainerSpec } from '../../../../src/base/units/container-spec.ts'
import { EngineRefusal } from '../../../../src/base/errors.ts'

/** The host ports that a container binds. The address `0.0.0.0` means all addresses. */
function portsOf({ HostConfig }: ContainerSpec): { ip: string; port: string }[] {
  return Object.entries(HostConfig?.PortBindings ?? {}).flatMap(([inside, bindings]) =>
    bindings.flatMap(({ HostIp, HostPort }) => {
      if (HostPort === '') return []
      const ip = HostIp === '' ? '0.0.0.0' : HostIp
      return [{ ip, port: `${HostPort}/${inside.split('/')[1] ?? 'tcp'}` }]
    }),
  )
}

/** Throws the same error as Docker if one of the `running` containers already uses a port of `spec`. */
export function requireFreePorts(spec: ContainerSpec, running: readonly ContainerSpec[]): void {
  const usedPorts = running.flatMap(portsOf)
  for (const { ip, port } of portsOf(spec)) {
    const overlaps = (other: string): boolean => [other, ip].includes('0.0.0.0') || other === ip
    if (!usedPorts.some((other) => other.port === port && overlaps(other.ip))) continue
    const [number = ''] = port.split('/')
    throw new EngineRefusal(
      'JGD_BAD_REQUEST',
      `driver failed programming external connectivity: Bind for ${ip}:${number} failed: port is already allocated`,
    )
  }
}
