/**
 * The node imports `render.ts` as `#dashboard`, and the compiler reads this file instead. Preact's types would
 * otherwise declare the browser's globals, such as `name` and `close`, in all code of the node.
 */
import type { Renderer } from '../node/api/dashboard/views.ts'

export const renderDocument: Renderer['renderDocument']
