/**
 * `node FLAGS code-cache.cjs SCRIPT CACHE [ARGS…]`: writes V8's code cache of a script, for a Node with the same
 * flags. V8 compiles a function at its first call. With `ARGS`, the script is a bundle that runs with these
 * arguments first, so that the cache includes the functions that it has called.
 */
'use strict'
const { readFileSync, writeFileSync } = require('node:fs')
const { Script } = require('node:vm')

const [script = '', cache = ''] = process.argv.splice(2, 2)
const compiled = new Script(readFileSync(script, 'latin1'), { filename: script })
// A node changes flags after it has loaded the cache. V8 would reject a cache that was made with these flags.
require('node:v8').setFlagsFromString = () => undefined
if (process.argv.length > 2) compiled.runInThisContext()({}, require, {}, script, '.')
process.once('beforeExit', () => {
  writeFileSync(cache, compiled.createCachedData())
  // The bundle's command may fail. A crash does not get here.
  process.exitCode = 0
})
