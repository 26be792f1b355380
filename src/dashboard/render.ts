/** Renders a page on the server. The page is readable even without JavaScript. */
import { h } from 'preact'
import { renderToString } from 'preact-render-to-string'
import type { Renderer } from '../node/api/dashboard/views.ts'
import { App, titleOf } from './app.ts'
import { tags } from './html.ts'

const { body, div, head, html, link, meta, noscript, script, title } = tags

export const renderDocument: Renderer['renderDocument'] = (screen) => {
  const { page, frame } = screen.view
  const isLoading = frame.isCounting || (page.kind === 'notice' && page.status === 202)
  // Escape `<`, so that text from the cluster cannot close the `<script>` element that holds the data.
  const data = { __html: JSON.stringify(screen).replaceAll('<', '\\u003c') }
  const document = html(
    { lang: 'en' },
    head(
      meta({ charSet: 'utf-8' }),
      meta({ name: 'viewport', content: 'width=device-width, initial-scale=1' }),
      title(titleOf(screen)),
      link({ rel: 'icon', href: '/assets/icon.svg' }),
      link({ rel: 'stylesheet', href: '/assets/dashboard.css' }),
      script({ type: 'module', src: '/assets/dashboard.js' }),
      isLoading && noscript(meta({ httpEquiv: 'refresh', content: '1' })),
    ),
    body(
      div({ id: 'app' }, h(App, { screen })),
      div({ id: 'actions' }),
      script({ id: 'screen', type: 'application/json', dangerouslySetInnerHTML: data }),
    ),
  )
  return `<!doctype html>${renderToString(document)}`
}
