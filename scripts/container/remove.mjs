/** `npm run remove-container`: removes what `npm start` has made in Docker. */
import { runMain, say } from '../lib/project.mjs'
import { removeEverything } from './container.mjs'

await runMain(() => {
  removeEverything()
  say("Removed the demo's container, its volumes and its image.")
  say(
    'Docker keeps what other builds may share: the image node:26-bookworm-slim, and its build cache.',
  )
})
