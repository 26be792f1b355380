/** Debian's full Chromium. Unlike the headless shell of `browser.ts`, it can import a CA. */
import { mkdir } from 'node:fs/promises'
import path from 'node:path'
import { type Browser, defaultArgs, launch } from 'puppeteer-core'
import { runOrThrow } from '../../rack/processes/processes.ts'
import { screens } from './browser.ts'
import { unpackPackages } from './debian-packages.ts'

/** Unpacks Chromium, the NSS tools and any required libraries that are not installed into `directory`. */
export async function unpackChromium(directory: string): Promise<void> {
  const install = ['apt-get', 'install', '--simulate', '--no-install-recommends', 'chromium']
  const missing = (await runOrThrow(install)).match(/(?<=^Inst )\S+/gm) ?? []
  const packages = new Set(['chromium', 'chromium-common', 'libnss3-tools', ...missing])
  unpackPackages([...packages], directory)
}

export interface ChromiumOptions {
  /** The directory that was passed to `unpackChromium`. */
  readonly programs: string
  /** An empty directory, for the browser's certificates. */
  readonly home: string
  /** The PEM file of a CA that the browser trusts when it verifies server certificates. */
  readonly authority: string
  /** A wrapper command, for example to run the browser in the network namespace of a test cluster. */
  readonly prefix: readonly string[]
}

/** Imports the certificates and starts the browser. Needs root. Changes nothing outside `home` and `/tmp`. */
export async function launchChromium(options: ChromiumOptions): Promise<Browser> {
  const { programs, home, prefix } = options
  await importCertificates(options)
  return launch({
    executablePath: '/usr/bin/env',
    args: [
      ...prefix,
      path.join(programs, 'usr/lib/chromium/chromium'),
      // Chromium's sandbox does not run as root.
      ...(await defaultArgs({ headless: true, args: ['--no-sandbox', '--disable-gpu'] })),
    ].flat(),
    env: {
      PATH: process.env['PATH'],
      HOME: home,
      LD_LIBRARY_PATH: path.join(programs, 'usr/lib/x86_64-linux-gnu'),
    },
    ignoreDefaultArgs: true,
    pipe: true,
    defaultViewport: screens.desktop,
  })
}

/** On Linux, Chromium uses the certificates in the NSS database of its user. */
async function importCertificates({ programs, home, authority }: ChromiumOptions) {
  const directory = path.join(home, '.pki/nssdb')
  await mkdir(directory, { recursive: true })
  const nss = (tool: string, ...args: string[]) =>
    runOrThrow([path.join(programs, 'usr/bin', tool), '-d', `sql:${directory}`, ...args])
  await nss('certutil', '-N', '--empty-password')
  await nss('certutil', '-A', '-a', '-i', authority, '-n', 'authority', '-t', 'C,,')
}
