// Measures a page from the inside, so that the driver's own delays do not count. The browser runs this function before the
// page's scripts, and `record` passes an event to the driver.
export function probe() {
  const { record } = window
  let open = 0

  window.WebSocket = class extends WebSocket {
    constructor(...args) {
      super(...args)
      this.addEventListener('open', () => {
        record({ type: 'sockets', open: ++open })
        this.addEventListener('close', () => record({ type: 'sockets', open: --open }))
      })
      this.addEventListener('close', ({ code, wasClean }) => {
        if (!wasClean) record({ type: 'error', message: `a socket closed with code ${code}` })
      })
    }

    // The chat echoes each message. For your application, you may need to match replies differently, such as by id.
    send(message) {
      const sentMs = performance.now()
      const onMessage = ({ data }) => {
        if (data !== message) return
        record({ type: 'latency', ms: performance.now() - sentMs })
        this.removeEventListener('message', onMessage)
      }
      this.addEventListener('message', onMessage)
      super.send(message)
    }
  }

  // A page that lacks processor time skips ticks. Its latencies are then too high, however fast the server is.
  const tickMs = 100
  let ticks = 0
  let sinceMs = performance.now()
  setInterval(() => {
    ticks += 1
    const elapsedMs = performance.now() - sinceMs
    if (elapsedMs < 5000) return
    record({ type: 'timers', rate: ticks / Math.floor(elapsedMs / tickMs) })
    ticks = 0
    sinceMs += elapsedMs
  }, tickMs)
}
