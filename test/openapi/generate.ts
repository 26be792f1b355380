/** `npm run generate`: writes the CLI's client. */
import { writeFileSync } from 'node:fs'
import { clientFile, clientSourceOf, readDocument } from './client-source.ts'

writeFileSync(clientFile, await clientSourceOf(await readDocument()))
