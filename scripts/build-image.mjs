// Builds dist/jangada-image.tar.zst. If the machine's own Node is too old to run TypeScript, the script
// starts itself again on the pinned Node.
//   --arch NAME build dist/jangada-image-NAME.tar.zst, for amd64 or arm64
//   --quick     compress less: the image is larger, and ready minutes earlier
//   --refresh   download Debian's packages again
//   --cache DIR cache the build steps in DIR instead of /var/cache/jangada-build
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { buildSystemImage } from './lib/image.mjs'
import { architectureOption, pinnedNode } from './lib/project.mjs'
import { setUpEmulation } from './lib/setup.mjs'

if (Number(process.versions.node.split('.')[0]) < 24) {
  const rerun = spawnSync(pinnedNode, [fileURLToPath(import.meta.url), ...process.argv.slice(2)], {
    stdio: 'inherit',
  })
  if (rerun.error) {
    console.error(`cannot run ${pinnedNode}: ${rerun.error.message}; run npm run setup`)
  }
  process.exit(rerun.status ?? 1)
}

const cacheIndex = process.argv.indexOf('--cache')
try {
  const architecture = architectureOption(process.argv)
  await setUpEmulation(architecture)
  await buildSystemImage({
    architecture,
    cacheDirectory: cacheIndex < 0 ? undefined : process.argv[cacheIndex + 1],
    refresh: process.argv.includes('--refresh'),
    quick: process.argv.includes('--quick'),
  })
} catch (error) {
  const { describeError } = await import('../src/base/errors.ts')
  console.error(`image: ${describeError(error)}`)
  if (error?.hint) console.error(`image: ${error.hint}`)
  process.exitCode = 1
}
