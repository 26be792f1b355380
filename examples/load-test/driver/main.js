// Runs one batch of the job: one browser, with a context of its own for each person.
import { hash } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { launch } from 'puppeteer-core'
import { visit } from './person.js'
import { probe } from './probe.js'

/** Opening a page takes much more processor time than using it, so the people of a batch arrive one by one. */
const arrivalMs = 3000

const browser = await launch({
  // The wrapper in /usr/bin does not pass SIGTERM on.
  executablePath: process.env.CHROMIUM ?? '/usr/lib/chromium/chromium-headless-shell',
  headless: 'shell',
  pipe: true,
  args: [
    // Docker's default profile forbids the namespaces that Chromium's sandbox needs. Visit only sites that you trust.
    '--no-sandbox',
    '--disable-gpu',
    '--use-gl=disabled',
    // Each page keeps several copies of its pixels. A smaller viewport alone would leave the window at 800 by 600.
    '--window-size=320,240',
  ],
  defaultViewport: null,
  networkEnabled: false,
})
for (const blankPage of await browser.pages()) await blankPage.close()

const rows = JSON.parse(process.env.JANGADA_ROWS)
await Promise.all(rows.map((row, index) => sleep(index * arrivalMs, row).then(runPerson)))
await browser.close()

async function runPerson({ row, values }) {
  const events = []
  const record = (event) => void events.push({ atMs: Date.now(), ...event })
  const recordError = (error) => record({ type: 'error', message: error.message })

  try {
    await using context = await browser.createBrowserContext()
    const page = await context.newPage()
    page.on('pageerror', recordError)
    await page.exposeFunction('record', record)
    await page.evaluateOnNewDocument(probe)
    await visit(page, values, seededRandom(row))
  } catch (error) {
    recordError(error)
  }
  record({ type: 'sockets', open: 0 })

  const directory = `${process.env.JANGADA_RESULTS}/${row}`
  const hasFailed = events.some(({ type }) => type === 'error')
  await mkdir(directory)
  await writeFile(`${directory}/events.json`, JSON.stringify(events))
  await writeFile(`${directory}/exit-code`, hasFailed ? '1' : '0')
}

function seededRandom(seed) {
  let count = 0
  return () => hash('sha256', `${seed} ${count++}`, 'buffer').readUInt32BE() / 2 ** 32
}
