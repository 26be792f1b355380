/**
 * The node imports `#dashboard`. That resolves to `render.ts` at run time, but to this file for the TypeScript
 * compiler. Preact's types would otherwise declare the browser's globals, such as `name` and `close`, in all code of
 * the node.
 */
import type { Renderer } from '../node/api/dashboard/views.ts'

export const renderDocument: Renderer['renderDocument']
