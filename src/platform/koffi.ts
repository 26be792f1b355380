/** Loads koffi, with which Jangada calls the C library. */
import { rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type * as Koffi from 'koffi'
import { embeddedAsset } from './assets.ts'

/**
 * Loads koffi's native part, which works without the package's JavaScript. The kernel loads code only from a
 * file, so this function writes a temporary file to `codeDirectory`, and removes the file after loading it.
 */
export function loadKoffi(codeDirectory: string): typeof Koffi {
  const file = path.join(codeDirectory, 'koffi.node')
  // A process that was killed while loading the file may have left it behind.
  rmSync(file, { force: true })
  try {
    writeFileSync(file, embeddedAsset('koffi.node'), { flag: 'wx', mode: 0o700 })
    const module = { exports: {} }
    process.dlopen(module, file)
    return module.exports as typeof Koffi
  } finally {
    rmSync(file, { force: true })
  }
}
