/** Debian's Chromium, for the tests of the dashboard and of the documentation's pages. */
import { mkdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import path from 'node:path'
import { type Browser, defaultArgs, launch, type Page } from 'puppeteer-core'

/** Use the real binary: Debian's wrapper script in `/usr/bin` does not forward SIGTERM. */
const executablePath = '/usr/lib/chromium/chromium-headless-shell'
export const screenshotDirectory = path.join(import.meta.dirname, '../../.cache/screenshots')

export const screens = {
  desktop: { width: 1366, height: 768 },
  phone: { width: 390, height: 844, deviceScaleFactor: 2, isMobile: true, hasTouch: true },
} as const

/**
 * The browser ignores certificate errors. `prefix` is a wrapper command, for example to enter the network namespace of
 * a test cluster.
 */
export async function launchBrowser(
  prefix: readonly string[] = [],
  moreFlags: readonly string[] = [],
): Promise<Browser> {
  // Chromium's sandbox does not run as root.
  const flags = ['--no-sandbox', '--disable-gpu', '--font-render-hinting=none', ...moreFlags]
  const allFlags = await defaultArgs({ headless: 'shell', args: flags })
  return launch({
    executablePath: '/usr/bin/env',
    args: [...prefix, executablePath, ...allFlags],
    ignoreDefaultArgs: true,
    headless: 'shell',
    pipe: true,
    acceptInsecureCerts: true,
    defaultViewport: screens.desktop,
  })
}

export interface Tab {
  readonly page: Page
  /** Console errors, script errors and requests to other origins, in the order in which they occurred. */
  readonly problems: string[]
}

/** Opens a tab that shares no credentials with other tabs. Requests to any origin but `origin` go into `problems`. */
export async function openTab(browser: Browser, origin: string): Promise<Tab> {
  const page = await (await browser.createBrowserContext()).newPage()
  const problems: string[] = []
  page.on('console', (message) => {
    if (message.type() === 'error') problems.push(`${message.text()} (${message.location().url})`)
  })
  page.on('pageerror', (error) => problems.push(String(error)))
  page.on('request', (request) => {
    const url = new URL(request.url())
    if (url.protocol !== 'data:' && url.origin !== origin) problems.push(`request to ${url.href}`)
  })
  return { page, problems }
}

export const setColorScheme = (page: Page, value: 'light' | 'dark'): Promise<void> =>
  page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value }])

let axeSource: string | undefined

/** The violations that axe-core finds with its default rules: a line for each element. */
export async function accessibilityViolations(page: Page): Promise<string[]> {
  axeSource ??= readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')
  if ((await page.evaluate('typeof axe')) === 'undefined') await page.evaluate(axeSource)
  const lines = await page.evaluate(`
    axe.run({ resultTypes: ['violations'], preload: false }).then(({ violations }) =>
      violations.flatMap(({ id, nodes }) => nodes.map((node) => id + ': ' + node.html + ' ' + node.failureSummary)))`)
  return lines as string[]
}

/** Writes the whole page to `.cache/screenshots/NAME.png`. */
export async function saveScreenshot(page: Page, name: string): Promise<void> {
  mkdirSync(screenshotDirectory, { recursive: true })
  const file = path.join(screenshotDirectory, `${name}.png`)
  await page.screenshot({ path: file, fullPage: true, optimizeForSpeed: true })
}
