/** `npm run build [-- --arch NAME]`: builds dist/jangada and dist/jangada-rack, or the binary for amd64 or arm64. */
import { buildBinary } from './lib/binary.mjs'
import { architectureOption, runMain, say } from './lib/project.mjs'
import { setUp, setUpEmulation } from './lib/setup.mjs'

await runMain(async () => {
  const architecture = architectureOption(process.argv)
  await setUp({ machine: true, tests: false, demo: false })
  await setUpEmulation(architecture)
  say(await buildBinary(architecture))
})
