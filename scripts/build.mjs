/** `npm run build`: builds dist/jangada and dist/jangada-rack. */
import { buildBinary } from './lib/binary.mjs'
import { runMain, say } from './lib/project.mjs'
import { setUp } from './lib/setup.mjs'

await runMain(async () => {
  await setUp({ machine: true, tests: false, demo: false })
  say(await buildBinary())
})
