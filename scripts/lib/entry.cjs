/**
 * The first script that the binary runs. The program itself is an embedded asset. It is compiled only for
 * commands other than `--version`, because compiling its megabytes takes as long as the rest of a
 * start.
 *
 * The build inserts the version, the feature level and the names of the quick commands. The code cache is valid only for the V8 flags
 * that it was made with (`v8Flags`). A rejected code cache only costs time.
 */
'use strict'

// A machine of another architecture cannot run the binary, and reads this line instead (src/base/machines/binaries.ts):
// @(#)jangada JANGADA_VERSION feature level FEATURE_LEVEL

const bundles = new Map()

/** Runs a bundle once, and returns its exports. */
function loadBundle(name, cache = name) {
  if (bundles.has(name)) return bundles.get(name).exports
  const { getRawAsset } = require('node:sea')
  const { Script } = require('node:vm')
  const script = new Script(Buffer.from(getRawAsset(`${name}.cjs`)).latin1Slice(), {
    filename: name === 'main' ? process.execPath : `${process.execPath}/${name}`,
    cachedData: Buffer.from(getRawAsset(`${cache}.cache`)),
  })
  const loaded = { exports: {} }
  bundles.set(name, loaded)
  script.runInThisContext()(loaded.exports, require, loaded, __filename, __dirname, loadBundle)
  return loaded.exports
}

/** The commands that people type most have a small bundle of their own, which loads faster. */
const quickCommands = 'QUICK_COMMANDS'.split(',')

const [, , command] = process.argv
if (process.argv.length === 3 && command === '--version') process.stdout.write('JANGADA_VERSION\n')
else if (command === 'daemon') loadBundle('main', 'daemon')
else if (quickCommands.includes(command)) loadBundle('quick')
else loadBundle('main')
