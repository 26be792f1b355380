/** The script of all pages. It takes over the HTML that the node has rendered, and keeps it up to date. */
import { h, hydrate, render } from 'preact'
import { type JsonDelta, withDelta } from '../../base/encoding/json-delta.ts'
import type { Screen, View } from '../../node/api/dashboard/views.ts'
import { App, titleOf } from '../app.ts'
import type { Browser } from '../context.ts'
import { printed, searchOf } from '../format.ts'
import { request, reconnectWhileVisible } from './connection.ts'
import { followLogs } from './logs.ts'
import { actionPerformer } from './perform.ts'
import { drawGraph } from './plot.ts'

/** The stream is reopened after this time without an event. The node sends one at least every ten seconds. */
const idleTimeoutMs = 25_000
const probeMs = 3000

const element = (id: string): HTMLElement => document.getElementById(id) as HTMLElement

let screen = JSON.parse(element('screen').textContent ?? '') as Screen
let browser: Browser = {
  offline: undefined,
  hostname: location.hostname,
  drawGraph,
  followLogs,
  perform: actionPerformer(element('actions'), (text) =>
    printed(text, screen.view.frame.projectServices),
  ),
}
const liveUrl = `/live${searchOf({ view: screen.name, ...screen.query })}`
const clockOffsetMs = screen.nowMs - Date.now()

function setOffline(offline: string | undefined): void {
  if (offline !== browser.offline) browser = { ...browser, offline }
}

function draw(view: View = screen.view): void {
  // Reload after the node is upgraded, because the node's views may need the new version of this script.
  if (view.frame.version !== screen.view.frame.version) return location.reload()
  screen = { ...screen, view, nowMs: Date.now() + clockOffsetMs }
  render(h(App, { screen, browser }), element('app'))
  if (document.title !== titleOf(screen)) document.title = titleOf(screen)
}

/**
 * Follows the event stream until it fails. `EventSource` gives no reason for a failure, so this function then sends an
 * ordinary request to the same URL to get the error message.
 */
async function followView(signal: AbortSignal): Promise<void> {
  await readEvents(signal)
  if (signal.aborted) return
  const probe = new AbortController()
  const timer = setTimeout(() => probe.abort(), probeMs)
  await request(liveUrl, { signal: probe.signal }).catch(({ message }: Error) =>
    setOffline(message),
  )
  clearTimeout(timer)
  probe.abort()
  draw()
}

/** Resolves when the stream has failed or `signal` has aborted. */
function readEvents(signal: AbortSignal): Promise<void> {
  const source = new EventSource(liveUrl)
  return new Promise((resolve) => {
    let watchdog: number | undefined
    const close = (): void => {
      clearTimeout(watchdog)
      signal.removeEventListener('abort', close)
      source.close()
      resolve()
    }
    const expectEvent = (): void => {
      clearTimeout(watchdog)
      watchdog = setTimeout(close, idleTimeoutMs)
    }
    const on = (name: string, nextView: (data: unknown) => unknown): void =>
      source.addEventListener(name, ({ data }) => {
        expectEvent()
        setOffline(undefined)
        draw(nextView(JSON.parse(data)) as View)
      })
    on('view', (view) => view)
    on('delta', (delta) => withDelta(screen.view, delta as JsonDelta))
    on('ping', () => screen.view)
    source.addEventListener('error', close)
    signal.addEventListener('abort', close)
    expectEvent()
  })
}

hydrate(h(App, { screen }), element('app'))
draw()
// If the cluster setting `status` hides this page, `node` is empty and there is no event stream.
if (screen.view.frame.node !== '') reconnectWhileVisible(followView)
setInterval(() => {
  if (!document.hidden) draw()
}, 1000)
