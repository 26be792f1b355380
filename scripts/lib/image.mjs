/** Builds dist/jangada-image.tar.zst and prints the progress. */
import { inRoot, nameFor, ownArchitecture, say } from './project.mjs'

/**
 * The options are those of `buildImage` in src/tools/image/build.ts.
 * Resolves to its result.
 */
export async function buildSystemImage({
  architecture = ownArchitecture,
  quick = false,
  refresh = false,
  cacheDirectory,
}) {
  const { buildImage, defaultCacheDirectory } = await import('../../src/tools/image/build.ts')
  const { embeddedAsset } = await import('../../src/platform/assets.ts')
  const { systemClock } = await import('../../src/platform/clock.ts')
  const { version } = await import('../../src/platform/version.ts')
  const image = await buildImage({
    architecture,
    output: inRoot(`dist/${nameFor('jangada-image', architecture)}.tar.zst`),
    cacheDirectory: cacheDirectory ?? defaultCacheDirectory,
    productVersion: version(),
    firmware: [],
    refresh,
    quick,
    readAsset: (name) => Buffer.from(embeddedAsset(name)).toString('utf8'),
    clock: systemClock(),
    onProgress: (progress) => {
      if (progress.kind === 'started') say(`image: ${progress.what} …`)
      else {
        const seconds = (progress.milliseconds / 1000).toFixed(1)
        say(`image: ${progress.step} ${progress.reused ? 'reused' : 'done'} in ${seconds} s`)
      }
    },
  })
  for (const file of image.manifest.files) {
    say(`image: ${file.name.padEnd(14)} ${megabytes(file.size)}`)
  }
  say(`image: ${image.path} ${megabytes(image.size)}, version ${image.manifest.version}`)
  say(`sha256 ${image.sha256}`)
  return image
}

const megabytes = (bytes) => `${(bytes / 1e6).toFixed(1)} MB`
