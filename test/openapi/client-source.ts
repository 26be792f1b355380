/** Generates the source of the CLI's client from the OpenAPI document. */
import path from 'node:path'
import { format, resolveConfig } from 'prettier'
import { generateApi } from 'swagger-typescript-api'
import type { OpenApiDocument } from '../../src/node/api/openapi/document.ts'
import { makeNode } from '../node/api/fixture.ts'

export const clientFile = path.join(import.meta.dirname, '../../src/tools/cli/generated/api.ts')

const header =
  '/** `npm run generate` writes this file from the OpenAPI document. Do not edit it. */\n'

/** The document that a node of this checkout serves. */
export async function readDocument(): Promise<OpenApiDocument> {
  const { status, text, value } = await (await makeNode()).ask('GET', '/openapi.json')
  if (status !== 200) throw new Error(`GET /openapi.json: ${text}`)
  return value as OpenApiDocument
}

export async function clientSourceOf(document: OpenApiDocument): Promise<string> {
  const { files } = await generateApi({
    spec: structuredClone(document) as never,
    output: false,
    silent: true,
    templates: path.join(import.meta.dirname, 'templates'),
    enumStyle: 'union',
    codeGenConstructs: () => ({
      Keyword: { Any: 'unknown' },
      ArrayType: (item: unknown) => `readonly (${String(item)})[]`,
    }),
    hooks: {
      // The CLI does not use fleet's API.
      onCreateRoute: (route) => (route.raw.tags?.includes('fleet') === true ? false : route),
      onInsertPathParam: (name) => `encodeURIComponent(${name})`,
    },
  })
  // Remove the generator's own header, because it turns the compiler's checks off.
  const source = files[0]?.fileContent.replace(/^[^]*?\*\/\s*(?=\/\*\* |export )/, '') ?? ''
  return format(`${header}\n${source}`, {
    ...(await resolveConfig(clientFile)),
    filepath: clientFile,
  })
}
