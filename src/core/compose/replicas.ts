import { hasFixedPort } from './networks.ts'
import { isSpreadFile } from './unit-file.ts'

/** The containers of a project that is not spread run on one machine, where only one can publish a fixed port. */
export const allowsOneReplica = (service: {
  readonly file: string
  readonly ports: readonly string[]
}): boolean => !isSpreadFile(service.file) && hasFixedPort(service.ports)
