/** Helpers that act in the dashboard as a user does: sign in, read, click and type. */
import type { Page } from 'puppeteer-core'

/** This timeout expires only if the page hangs. */
const timeout = 120_000

/** Answers the browser's password prompt once. The browser must remember the password from then on. */
export async function signIn(page: Page, origin: string, token: string): Promise<void> {
  await page.authenticate({ username: '', password: token })
  await page.goto(`${origin}/members`)
  await page.authenticate(null)
}

/** Resolves when the page shows the text. Rejects with the text that it shows instead. */
export async function seeText(page: Page, text: string): Promise<void> {
  const isShown = `document.body.innerText.includes(${JSON.stringify(text)})`
  await page.waitForFunction(isShown, { timeout, polling: 20 }).catch(async () => {
    const shown = String(await page.evaluate('document.body.innerText'))
    throw new Error(`the page does not show "${text}", but:\n${shown}`)
  })
}

/** Presses the button with this accessible name. */
export const press = (page: Page, name: string): Promise<void> =>
  page.locator(`::-p-aria([name="${name}"][role="button"])`).setTimeout(timeout).click()

/**
 * Replaces the text of a field in one step. By default, Puppeteer first clears the field without an input event, so a
 * live update could restore the old text before the first keystroke.
 */
export const fill = (page: Page, selector: string, text: string): Promise<void> =>
  page.locator(selector).setTimeout(timeout).fill(text, { typingThreshold: 0 })

/** Confirms the dialog whose title has this text. */
export async function confirm(page: Page, title: string): Promise<void> {
  await seeText(page, title)
  await page.click('dialog .primary')
}
