/** Implements `ports/Networks` with a Docker engine. */
import type Docker from 'dockerode'
import type { NetworkSpec } from '../../base/units/container-spec.ts'
import type { Networks } from '../../ports/engine/networks.ts'
import { sha256OfText } from '../crypto/digest.ts'
import { bridgeNameOption, jangadaBridgePrefix } from './bridges.ts'
import type { DockerConnection } from './connection.ts'
import { isNotFoundError, statusOf } from './errors.ts'

/** The kernel's limit for the name of an interface. */
const interfaceNameMax = 15

export function dockerNetworks(connection: DockerConnection): Networks {
  return {
    list: async () => {
      const networks = await connection.read((docker, abortSignal) =>
        docker.listNetworks({ abortSignal }),
      )
      return networks.map((network) => {
        const { Id: id, Name: name, Labels } = network
        const customSetting = customSettingOf(network)
        return { id, name, labels: Labels ?? {}, ...(customSetting && { customSetting }) }
      })
    },
    create: async (spec) => {
      // Without `CheckDuplicate`, engines before Docker 25 create a second network with the same name.
      const body = { ...withBridgeName(spec), CheckDuplicate: true }
      await connection.change((docker, abortSignal) =>
        docker.createNetwork({ ...(body as Docker.NetworkCreateOptions), abortSignal }),
      )
    },
    remove: async (id) => {
      try {
        await connection.change((docker) => docker.getNetwork(id).remove())
        return true
      } catch (error) {
        // 403: the network has active endpoints.
        if (statusOf(error) !== 403 && !isNotFoundError(error)) throw error
        return isNotFoundError(error)
      }
    },
  }
}

const bridgeNameOf = (network: string): string =>
  `${jangadaBridgePrefix}${sha256OfText(network)}`.slice(0, interfaceNameMax)

function withBridgeName(spec: NetworkSpec): NetworkSpec {
  if (spec.Driver !== 'bridge') return spec
  return { ...spec, Options: { [bridgeNameOption]: bridgeNameOf(spec.Name), ...spec.Options } }
}

/**
 * These options leave a network on a bridge of its own. Docker 28 adds the first two to every network, and an engine
 * adds its `default-network-opts`.
 */
const harmlessOption =
  /^com\.docker\.network\.(?:enable_ipv[46]|driver\.mtu|bridge\.(?:enable_icc|enable_ip_masquerade|host_binding_ipv4))$/

function customSettingOf({ Name, Driver, Options }: Docker.NetworkInspectInfo): string | undefined {
  if (Driver !== 'bridge') return `the driver ${Driver}`
  const custom = Object.entries(Options ?? {}).find(([option, value]) =>
    option === bridgeNameOption ? value !== bridgeNameOf(Name) : !harmlessOption.test(option),
  )
  return custom && `the option ${custom[0]}`
}
