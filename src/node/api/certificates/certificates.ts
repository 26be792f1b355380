/** The certificates of host names. No route returns a key. */
import * as Type from 'typebox'
import { type CertificateChoice, chooseCertificates } from '../../../core/certificates/coverage.ts'
import {
  certificateStateOf,
  certificateStateSchema,
  hostFactsOf,
} from '../../../core/certificates/host-state.ts'
import { hosts } from '../../../core/records/keyspace.ts'
import { type CertificateRecord, pemMax } from '../../../core/records/schemas/certificate.ts'
import { deleteCertificate, requestOrder, uploadCertificate } from '../../certificates/changes.ts'
import { readCertificateFacts } from '../../certificates/states.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Route, route } from '../route.ts'

const rowSchema = Type.Object(
  {
    name: Type.String({ description: 'The first of `names`.' }),
    names: Type.Array(Type.String()),
    directory: Type.Optional(
      Type.String({
        description: 'The ACME directory that has issued it. Absent if it was uploaded.',
      }),
    ),
    issuer: Type.String(),
    notAfterMs: Type.Number(),
    supersededBy: Type.Optional(
      Type.String({
        description: 'Set if it is not served: the better certificate that has some of its names.',
      }),
    ),
  },
  { title: 'CertificateRow' },
)
const listSchema = Type.Object(
  {
    hosts: Type.Array(
      Type.Object({
        host: Type.String(),
        certificate: Type.Optional(Type.String({ description: 'The name of its certificate.' })),
        ...certificateStateSchema.properties,
      }),
    ),
    certificates: Type.Array(rowSchema),
  },
  { title: 'CertificateList' },
)
export type CertificateList = Type.Static<typeof listSchema>

const nameSchema = Type.Object({ name: Type.String() }, { title: 'CertificateName' })
const pem = (description: string) => Type.String({ maxLength: pemMax / 2, description })

export const certificateRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/certificates',
    access: 'read',
    schema: {
      operationId: 'listCertificates',
      summary: 'Lists the certificates, and the state of each host name',
      responses: { 200: listSchema },
    },
    handler: () => list(context),
  }),
  route({
    method: 'POST',
    url: '/v1/certificates',
    access: 'admin',
    schema: {
      operationId: 'addCertificate',
      summary: 'Stores a certificate, or replaces the one with the same first name',
      body: Type.Object({
        certificatePem: pem('The certificate, followed by its intermediate certificates.'),
        keyPem: pem('Its private key, without a password.'),
      }),
      responses: { 200: rowSchema },
    },
    handler: async ({ body }) => {
      const record = await uploadCertificate(context, body.certificatePem, body.keyPem)
      const { certificates } = await readCertificateFacts(context, [])
      return rowOf(record, chooseCertificates(certificates))
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/certificates/:name',
    access: 'admin',
    schema: {
      operationId: 'deleteCertificate',
      summary: 'Removes a certificate',
      responses: { 200: nameSchema },
    },
    handler: ({ params }) => withName(params.name, (name) => deleteCertificate(context, name)),
  }),
  route({
    method: 'POST',
    url: '/v1/certificates/:name/renewal',
    access: 'admin',
    schema: {
      operationId: 'renewCertificate',
      summary: 'Orders the certificate of a host name now',
      responses: { 200: nameSchema },
    },
    handler: ({ params }) => withName(params.name, (name) => requestOrder(context, name)),
  }),
]

async function withName(text: string, act: (name: string) => Promise<void>) {
  const name = text.toLowerCase()
  if (!/^[\w*.-]{1,253}$/.test(name)) throw badRequest(`"${name}" is not a host name`)
  await act(name)
  return { name }
}

async function list(context: ApiContext): Promise<CertificateList> {
  const claimed = await listRecords(context.store, hosts, 'linearizable')
  const facts = await readCertificateFacts(
    context,
    claimed.map(({ value }) => value.host),
  )
  const choice = chooseCertificates(facts.certificates)
  return {
    hosts: hostFactsOf(facts).map((each) => ({
      host: each.host,
      ...(each.certificate && { certificate: each.certificate.name }),
      ...certificateStateOf(each, facts.nowMs),
    })),
    certificates: facts.certificates.map((each) => rowOf(each, choice)),
  }
}

function rowOf(certificate: CertificateRecord, choice: CertificateChoice) {
  const { name, names, directory, issuer, notAfterMs } = certificate
  const supersededBy = choice.supersededBy.get(name)
  return {
    name,
    names,
    issuer,
    notAfterMs,
    ...(directory !== undefined && { directory }),
    ...(supersededBy !== undefined && { supersededBy }),
  }
}
