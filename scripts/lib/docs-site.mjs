/** Runs the build of the documentation's site on the pinned Node. */
import { UserError, capture, inRoot, pinnedNode } from './project.mjs'

/** Returns at once if the site was built from the same files. Throws a `UserError` that lists the broken links. */
export async function buildDocsSite() {
  const { code, output } = await capture(pinnedNode, [inRoot('scripts/docs-site/build.mjs')])
  if (code !== 0) throw new UserError(output)
}
