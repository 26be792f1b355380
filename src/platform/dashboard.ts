/** Loads the code that renders the dashboard. A node that no browser asks never loads it. */
import type { Renderer } from '../node/api/dashboard/views.ts'

export const loadRenderer = (): Promise<Renderer> => import('#dashboard')
