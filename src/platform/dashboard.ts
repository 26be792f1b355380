/** Loads the code that renders the dashboard. A node loads it only when a browser first requests the dashboard. */
import type { Renderer } from '../node/api/dashboard/views.ts'

export const loadRenderer = (): Promise<Renderer> => import('#dashboard')
