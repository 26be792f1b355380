/** Runs the build of the dashboard's files on the pinned Node. */
import { UserError, capture, inRoot, pinnedNode } from './project.mjs'

/** esbuild's metafile, from which the SBOM of a release takes the packages of the dashboard. */
export const dashboardContentsFile = inRoot('.cache/build/dashboard.json')

export async function buildDashboard() {
  const { code, output } = await capture(pinnedNode, [inRoot('scripts/dashboard.mjs')])
  if (code !== 0) throw new UserError(output)
}
