/** Loads koffi, with which Jangada calls the C library. */
import { rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type * as Koffi from 'koffi'
import { embeddedAsset } from './assets.ts'

let loaded: typeof Koffi | undefined

/**
 * Loads koffi's native part, which works without the package's JavaScript. The kernel loads code only from a
 * file, so the first call writes a temporary file to `codeDirectory`, and removes the file after loading it.
 */
export function loadKoffi(codeDirectory: string): typeof Koffi {
  if (loaded !== undefined) return loaded
  const file = path.join(codeDirectory, 'koffi.node')
  // A process that was killed while loading the file may have left it behind.
  rmSync(file, { force: true })
  try {
    writeFileSync(file, embeddedAsset('koffi.node'), { flag: 'wx', mode: 0o700 })
    const module = { exports: {} }
    process.dlopen(module, file)
    loaded = module.exports as typeof Koffi
    return loaded
  } finally {
    rmSync(file, { force: true })
  }
}
