// Builds dist/jangada-image.tar.zst.
//   --arch NAME build dist/jangada-image-NAME.tar.zst, for amd64 or arm64
//   --quick     compress less: the image is larger, and ready minutes earlier
//   --refresh   download Debian's packages again
//   --cache DIR cache the build steps in DIR instead of /var/cache/jangada-build
import { describeError } from '../src/base/errors.ts'
import { buildSystemImage } from './lib/image.mjs'
import { architectureOption } from './lib/project.mjs'
import { setUpEmulation } from './lib/setup.mjs'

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
  console.error(`image: ${describeError(error)}`)
  if (error?.hint) console.error(`image: ${error.hint}`)
  process.exitCode = 1
}
