/** The read-only Docker API that a node serves to the containers of units with `ClusterSocket=`. */

/** Current clients refuse older versions. Older clients get the same answers. */
export const dockerApiVersion = '1.44'

/** The API shows only the lowest exposed ports of a container. A proxy uses the first one. */
export const exposedPortsMax = 16

export interface DockerRequest {
  readonly method: string
  /** With or without the version: `/v1.41/containers/json`. */
  readonly path: string
  /** The query parameter `filters`. */
  readonly filters: string | undefined
}

export interface DockerAnswer {
  readonly status: number
  /** A string is sent as plain text, and anything else as JSON. */
  readonly body: unknown
}
