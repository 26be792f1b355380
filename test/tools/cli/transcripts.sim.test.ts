/** What the commands print. Each file in `testdata` runs in its own simulated cluster: see `transcript.ts`. */
import path from 'node:path'
import t from 'tap'
import { testEachFile } from '../../support/testdata.ts'
import { startTranscript } from './transcript.ts'

t.setTimeout(300_000)

testEachFile(path.join(import.meta.dirname, 'testdata'), startTranscript)
