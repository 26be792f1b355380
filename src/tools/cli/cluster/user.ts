import type { UserCreated, UserRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, usageError } from '../command.ts'
import { openNode } from '../node-client.ts'
import { choice, completes, duration, tableOptions, text, word, words } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import {
  requestedPermissions,
  permissionsOptions,
  credentialColumns,
  warnAboutSilentMachines,
} from './token.ts'

const scopes = ['monitor', 'read', 'deploy', 'admin'] as const

const add = defineCommand({
  command: 'add <name>',
  describe: 'Add a user, and write the key and certificate to a file',
  builder: (yargs) =>
    yargs
      .positional('name', word('Name of a person or program, such as alice'))
      .options({
        scope: choice('Permissions of the user: monitor, read (default), deploy or admin', scopes),
        ...permissionsOptions,
        ttl: { default: '90d', ...duration('Lifetime, such as 12h or 90d (default 90d)') },
        out: text('File to create (default NAME.pem)'),
        csr: {
          ...text('Sign this certificate request instead of generating a key'),
          ...completes('files'),
        },
        replace: {
          type: 'boolean',
          describe:
            'Give an existing user a new certificate; the old one becomes invalid. Permissions that you do not specify are kept',
        },
      })
      .example([
        ['$0 cluster user add alice --scope deploy', ''],
        ["$0 cluster user add bob --scope deploy --units 'web-*'", ''],
        ['$0 units --endpoint https://10.77.0.1 --cert-file alice.pem', ''],
      ])
      .epilogue(
        "The file contains the private key, the user's certificate and the CA " +
          'certificate. curl and fleetctl can use it too. The cluster never gets the ' +
          'private key. "jangada token add --help" explains the scopes.',
      ),
  handler: async (args) => {
    const { environment, name, scope, ttl: ttlMs, replace, json } = args
    const out = args.out ?? `${name}.pem`
    // Without --out, the user name also becomes the file name.
    if (args.out === undefined && !/^\w[\w.@-]*$/.test(name)) {
      throw usageError(
        `"${name}" is not a name for a user`,
        'use letters, digits, "_", "." and "-"',
      )
    }
    const { privateKeyPem, csrPem } = await createOrReadCsr(args)
    // Create the file first: a certificate that cannot be saved would be lost.
    const file = await environment.createFile(out)
    let user: UserCreated
    try {
      user = await openNode(args).addUser({
        ...(await requestedPermissions(openNode(args), args)),
        name,
        ttlMs,
        csrPem,
        ...(scope && { scope }),
        ...(replace && { replace }),
      })
    } catch (error) {
      await file.remove()
      throw error
    }
    await file.write([privateKeyPem, user.certificatePem, user.caCertificatePem].join(''))
    if (json) {
      printJson(environment, { name, file: out, expiresMs: user.expiresMs })
      return
    }
    environment.printLines(`${out} contains the certificate of ${name}\n`)
    if (environment.isOutputTty) {
      environment.stderr(
        `next: jangada COMMAND --endpoint https://ADDRESS:7381 --cert-file ${out}\n`,
      )
    }
  },
})

/** With --csr, the owner keeps the private key, and `privateKeyPem` is empty. */
async function createOrReadCsr({
  environment,
  name,
  csr,
}: {
  readonly environment: Parameters<typeof openNode>[0]['environment']
  readonly name: string
  readonly csr: string | undefined
}): Promise<{ readonly privateKeyPem: string; readonly csrPem: string }> {
  if (csr === undefined) return environment.createKey(name)
  const csrPem = await environment.readFile(csr)
  if (csrPem === undefined) throw usageError(`the certificate request ${csr} does not exist`)
  return { privateKeyPem: '', csrPem }
}

const columns = (nowMs: number): readonly Column<UserRow>[] => [
  { name: 'name', cell: ({ name }) => name },
  { name: 'scope', cell: ({ scope }) => scope },
  ...credentialColumns(nowMs),
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List users and their permissions',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const { environment, json } = args
    const response = await openNode(args).listUsers()
    if (json) {
      printJson(environment, response)
      return
    }
    printTable(args, columns(environment.wallMs()), response.users)
    warnAboutSilentMachines(environment, response.silentMachines)
  },
})

const rm = defineCommand({
  command: 'rm <names..>',
  describe: 'Remove users and revoke their certificates',
  builder: (yargs) =>
    yargs.positional('names', words('Names of users, as listed by "jangada cluster user ls"')),
  handler: async (args) => {
    const { environment, names, json } = args
    const node = openNode(args)
    for (const name of names) {
      await node.deleteUser(name)
      if (!json) environment.printLines(`User ${name} removed\n`)
    }
    if (json) printJson(environment, { removed: names })
  },
})

export const user = defineGroup('user', 'Add, list and remove users with certificates', [
  add,
  ls,
  rm,
])
