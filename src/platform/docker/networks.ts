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
      return networks.map(({ Id, Name, Labels }) => ({ id: Id, name: Name, labels: Labels ?? {} }))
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

function withBridgeName(spec: NetworkSpec): NetworkSpec {
  if (spec.Driver !== 'bridge') return spec
  const name = `${jangadaBridgePrefix}${sha256OfText(spec.Name)}`.slice(0, interfaceNameMax)
  return { ...spec, Options: { [bridgeNameOption]: name, ...spec.Options } }
}
