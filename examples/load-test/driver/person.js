// The behaviour of one person. Change this file to test your own application.
import { setTimeout as sleep } from 'node:timers/promises'

const phrases = [
  'good morning',
  'who has the key',
  'lunch at noon?',
  'on my way',
  'looks good to me',
]

/**
 * Visits the chat. `person` has the columns of people.csv. `random` returns numbers from 0 to 1, the same ones in each run
 * of this row. An error ends the visit, and the row fails.
 */
export async function visit(page, person, random) {
  const pause = (averageMs) => sleep(averageMs * (0.5 + random()))

  async function type(selector, text) {
    await page.click(selector)
    for (const key of text) {
      await page.keyboard.type(key)
      await pause(60_000 / person.keysPerMinute)
    }
  }

  const leavesAt = Date.now() + person.staySeconds * 1000
  await page.goto(new URL(person.room, process.env.TARGET).href)
  await page.waitForSelector('button:enabled')
  await type('#name', person.name)

  do {
    await type('#text', phrases[Math.floor(random() * phrases.length)])
    await page.click('button')
    await page.waitForSelector('button:enabled')
    await pause(person.readSeconds * 1000)
  } while (Date.now() < leavesAt)
}
