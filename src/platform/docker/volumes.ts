/** Implements `ports/Volumes` with a Docker engine. */
import type { Volumes } from '../../ports/engine/volumes.ts'
import type { DockerConnection } from './connection.ts'
import { isNotFoundError, statusOf } from './errors.ts'

export function dockerVolumes(connection: DockerConnection): Volumes {
  return {
    declaredBy: async (image) => {
      try {
        const { Config } = await connection.read((docker) => docker.getImage(image).inspect())
        return Object.keys(Config?.Volumes ?? {})
      } catch (error) {
        if (!isNotFoundError(error)) throw error
        return []
      }
    },
    list: async (label, value) => {
      const filters = { label: [`${label}=${value}`] }
      const { Volumes: found } = await connection.read((docker, abortSignal) =>
        docker.listVolumes({ filters, abortSignal }),
      )
      return (found ?? []).map(({ Name, Labels }) => ({ name: Name, labels: Labels }))
    },
    remove: async (name) => {
      try {
        await connection.change((docker) => docker.getVolume(name).remove())
        return true
      } catch (error) {
        // 409: a container is using the volume.
        if (statusOf(error) !== 409 && !isNotFoundError(error)) throw error
        return isNotFoundError(error)
      }
    },
  }
}
