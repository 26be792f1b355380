/** The credentials of container registries: stores them, lists them without passwords, removes them. */
import {
  isRegistryName,
  normalizeRegistryName,
  registryOfImage,
} from '../../../base/units/registry-name.ts'
import { registries } from '../../../core/records/keyspace.ts'
import type { RegistryRecord } from '../../../core/records/schemas/trust.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { deleteRegistry, registryLoginSchema, saveRegistry } from '../../enrol/registries.ts'
import { type RegistryRow, registryRowSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route } from '../route.ts'
import { registriesResponseSchema, registryRemovedSchema } from '../operation-response-schemas.ts'

export function registryRoutes(context: ApiContext): Route[] {
  const { store } = context
  return [
    route({
      method: 'GET',
      url: '/v1/registries',
      access: 'admin',
      schema: {
        operationId: 'listRegistries',
        summary: 'Lists the registries with credentials',
        responses: { 200: registriesResponseSchema },
      },
      handler: async () => {
        const found = await listRecords(store, registries, 'linearizable')
        return { registries: found.map(({ value }) => rowOf(value)) }
      },
    }),
    route({
      method: 'PUT',
      url: '/v1/registries/:registry',
      access: 'admin',
      schema: {
        operationId: 'setRegistry',
        summary: 'Stores the credentials of a registry',
        body: registryLoginSchema,
        responses: { 200: registryRowSchema },
      },
      handler: async ({ params, body }): Promise<RegistryRow> => {
        const registry = checkName(params.registry)
        if (registryOfImage(`${registry}/image`) !== registry) {
          throw badRequest(
            `"${registry}" is not a registry: Docker reads ${registry}/IMAGE as an image of Docker Hub`,
            `add the domain or the port, such as ${registry}:5000; for Docker Hub: docker.io`,
          )
        }
        return rowOf(await saveRegistry(context, registry, body))
      },
    }),
    route({
      method: 'DELETE',
      url: '/v1/registries/:registry',
      access: 'admin',
      schema: {
        operationId: 'deleteRegistry',
        summary: 'Removes the credentials of a registry',
        responses: { 200: registryRemovedSchema },
      },
      handler: async ({ params }) => {
        const registry = checkName(params.registry)
        await deleteRegistry(context, registry)
        return { registry }
      },
    }),
  ]
}

function checkName(text: string): string {
  const registry = normalizeRegistryName(text)
  if (isRegistryName(registry)) return registry
  throw badRequest(`"${registry}" is not a registry: expected a host, with a port if necessary`)
}

const rowOf = ({ registry, username, changedMs }: RegistryRecord): RegistryRow => ({
  registry,
  username,
  changedMs,
})
