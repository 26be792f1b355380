/** Loads koffi, with which Jangada calls the C library. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type * as Koffi from 'koffi'
import { embeddedAsset } from './assets.ts'

let loaded: typeof Koffi | undefined

/**
 * Loads koffi's native part, which works without the package's JavaScript. The kernel loads code only from a file, so
 * the first call writes one to `codeDirectory`. The file stays there, because the disk may be full or read-only at the
 * next start. Throws if the file cannot be written, or the directory is mounted noexec.
 */
export function loadKoffi(codeDirectory: string): typeof Koffi {
  if (loaded !== undefined) return loaded
  const file = path.join(codeDirectory, 'koffi.node')
  const code = embeddedAsset('koffi.node')
  if (!hasContent(file, code)) {
    // Another process may have loaded the file, so its bytes must not change.
    rmSync(file, { force: true })
    writeFileSync(file, code, { flag: 'wx', mode: 0o700 })
  }
  const module = { exports: {} }
  process.dlopen(module, file)
  loaded = module.exports as typeof Koffi
  return loaded
}

function hasContent(file: string, bytes: Uint8Array): boolean {
  try {
    return readFileSync(file).equals(bytes)
  } catch {
    return false
  }
}
