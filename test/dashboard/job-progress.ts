/** Reads the progress of a job from its page in the dashboard. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Page } from 'puppeteer-core'

/** This timeout expires only if the job or the page hangs. */
const timeoutMs = 120_000

/**
 * Returns the numbers by title, the progress bar as `percent`, and each graph as `graph TITLE`. A graph's entry lists
 * the value in its caption, its summary, and whether a line is drawn. Any coloured pixel counts as a line, because the
 * axes and the grid are grey.
 */
const readProgress = `(() => {
  const all = (selector) => [...document.querySelectorAll('.summary ' + selector)]
  const hasLine = (canvas) => {
    if (!canvas?.width) return false
    const { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height)
    for (let at = 0; at < data.length; at += 4) {
      const [red, green, blue, alpha] = data.subarray(at, at + 4)
      if (alpha > 128 && Math.max(red, green, blue) - Math.min(red, green, blue) > 60) return true
    }
    return false
  }
  const graph = (figure) => [
    figure.querySelector('figcaption b').textContent,
    figure.querySelector('.plot').getAttribute('aria-label')?.split(': ')[1],
    hasLine(figure.querySelector('canvas')) ? 'drawn' : 'blank',
  ].join(', ')
  return Object.fromEntries([
    ...all('.numbers li > div').map(({ children: [title, value] }) => [title.textContent, value.textContent]),
    ...all('> .progress').map((bar) => ['percent', bar.getAttribute('aria-valuenow')]),
    ...all('figure').map((figure) => ['graph ' + figure.querySelector('h3').textContent, graph(figure)]),
  ])
})()`

/** Resolves when the page shows all these values at once. Rejects with the values that it shows instead. */
export async function seeProgress(
  page: Page,
  wanted: Readonly<Record<string, string | RegExp>>,
): Promise<void> {
  for (const endMs = performance.now() + timeoutMs; ; await sleep(250)) {
    const shown = (await page.evaluate(readProgress)) as Record<string, string>
    const wrong = Object.entries(wanted).flatMap(([name, value]) => {
      const isShown =
        typeof value === 'string' ? shown[name] === value : value.test(shown[name] ?? '')
      return isShown ? [] : `${name}: ${value}`
    })
    if (wrong.length === 0) return
    if (performance.now() < endMs) continue
    throw new Error(`the page does not show ${wrong.join('; ')}, but ${JSON.stringify(shown)}`)
  }
}

/** Moves the mouse to the first point of a graph. The graph's caption then shows the value of that point. */
export async function pointAtGraphStart(page: Page, title: string): Promise<void> {
  const area = await page.waitForSelector(`.summary .plot[aria-label^="${title}:"] .u-over`)
  await area!.scrollIntoView()
  const { x, y, height } = (await area!.boundingBox())!
  await page.mouse.move(Math.ceil(x), y + height / 2)
}
