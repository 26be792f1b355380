/**
 * `npm run release [-- --key FILE]`: writes the files of a release to dist/release. docs/releases.md describes
 * them.
 */
import { copyFileSync, mkdirSync, rmSync } from 'node:fs'
import path from 'node:path'
import { buildBinary } from './lib/binary.mjs'
import { checkKey, signSums, sumsFile, writeSums } from './lib/checksums.mjs'
import { buildSystemImage } from './lib/image.mjs'
import { UserError, inRoot, runMain, say } from './lib/project.mjs'
import { writeBinarySbom, writeImageSbom } from './lib/sbom.mjs'
import { buildClient } from './packages/client.mjs'
import { buildDeb, readChangelog } from './packages/deb.mjs'

const usage = `npm run release [-- [--key FILE] [--refresh] [--cache DIR]]

  --key FILE    sign the release with this SSH key; a public key selects a key of ssh-agent
  --refresh     download Debian's packages for the system image again, for new security updates
  --cache DIR   keep the results of the steps of the image in DIR instead of /var/cache/jangada-build`

const directory = inRoot('dist/release')

function readArguments(words) {
  const options = {}
  const rest = [...words]
  while (rest.length > 0) {
    const word = rest.shift()
    if (word === '--refresh') options.refresh = true
    else if (word === '--key' && rest.length > 0) options.key = path.resolve(rest.shift())
    else if (word === '--cache' && rest.length > 0) options.cacheDirectory = rest.shift()
    else throw new UserError(usage)
  }
  return options
}

await runMain(async () => {
  const { key, ...imageOptions } = readArguments(process.argv.slice(2))
  // These checks come first, because the build takes minutes.
  if (key !== undefined) checkKey(key)
  readChangelog()
  const binary = await buildBinary()
  const image = await buildSystemImage(imageOptions)

  rmSync(directory, { recursive: true, force: true })
  mkdirSync(directory, { recursive: true })
  const inRelease = (name) => path.join(directory, name)
  const services = ['jangada', 'jangada-shutdown'].map((name) => inRoot(`systemd/${name}.service`))
  for (const file of [binary, image.path, ...services]) {
    copyFileSync(file, inRelease(path.basename(file)))
  }
  await buildDeb(binary, directory)
  await buildClient(directory)
  await writeBinarySbom(binary, inRelease('jangada.cdx.json'))
  await writeImageSbom(image.path, inRelease('jangada-image.cdx.json'), image.packages)
  const sums = await writeSums(directory)
  if (key !== undefined) await signSums(directory, key)
  say(`release: ${directory}\n${sums.trimEnd()}`)
  if (key === undefined) {
    say(`release: ${sumsFile} is not signed, because no key was given. Next: add -- --key FILE`)
  }
})
