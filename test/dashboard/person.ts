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
  await page.waitForFunction(isShown, { timeout, polling: 20 }).catch(() => fail(page, `"${text}"`))
}

async function fail(page: Page, expected: string): Promise<never> {
  const shown = String(await page.evaluate('document.body.innerText'))
  throw new Error(`the page does not show ${expected}, but:\n${shown}`)
}

/**
 * Scrolls to the element, checks that nothing covers it, and clicks it, all in one task of the page. Logs and graphs move
 * the element when they arrive. Puppeteer's own click would then miss it, or wait forever, because it scrolls only once.
 */
export const click = (page: Page, selector: string): Promise<void> =>
  page
    .locator(selector)
    .setTimeout(timeout)
    .map((element) => {
      element.scrollIntoView({ block: 'center', inline: 'center', behavior: 'instant' })
      const { x, y, width, height } = element.getClientRects()[0]
      const topmost = element.ownerDocument.elementFromPoint(x + width / 2, y + height / 2)
      if (!element.contains(topmost) || element.disabled) throw new Error('not clickable yet')
      element.focus()
      element.click()
    })
    .wait()
    .catch(() => fail(page, `${selector} to click`))

/** Presses the button with this accessible name. */
export const press = (page: Page, name: string): Promise<void> =>
  click(page, `::-p-aria([name="${name}"][role="button"])`)

/**
 * Replaces the text of a field in one step. By default, Puppeteer first clears the field without an input event, so a
 * live update could restore the old text before the first keystroke.
 */
export const fill = (page: Page, selector: string, text: string): Promise<void> =>
  page
    .locator(selector)
    .setTimeout(timeout)
    .setEnsureElementIsInTheViewport(false)
    .fill(text, { typingThreshold: 0 })

/** Confirms the dialog whose title has this text. */
export async function confirm(page: Page, title: string): Promise<void> {
  await seeText(page, title)
  await click(page, 'dialog .primary')
}

/**
 * The words that are broken across lines, and the cards whose content does not fit. Files and logs are left out, and so
 * are words that are longer than a line on a phone, such as hashes.
 */
export const brokenWords = (page: Page): Promise<unknown> =>
  page.evaluate(`(() => {
    const found = [...document.querySelectorAll('.card')]
      .filter((card) => card.scrollWidth > card.clientWidth)
      .map((card) => 'the card ' + card.innerText.slice(0, 30))
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)
    for (let text; (text = texts.nextNode()); ) {
      if (text.parentElement.closest('pre, .logs, script')) continue
      for (const { 0: word, index } of text.data.matchAll(/\\S+/g)) {
        const range = new Range()
        range.setStart(text, index)
        range.setEnd(text, index + word.length)
        const lines = new Set([...range.getClientRects()].map(({ top }) => Math.round(top)))
        if (lines.size > 1 && word.length <= 28) found.push(word)
      }
    }
    return found
  })()`)
