/** `/docs`: the documentation of this node's release, for everybody. `scripts/docs-site` builds the pages. */
import { JangadaError } from '../../../base/errors.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'
import { answerFile } from './answer-file.ts'

/** A page can load nothing from another server, and runs no inline script or style. */
const securityHeaders = {
  'content-security-policy': [
    "default-src 'none'",
    ...['script', 'style', 'img', 'connect'].map((kind) => `${kind}-src 'self'`),
    "form-action 'self'",
    "base-uri 'none'",
    "frame-ancestors 'none'",
  ].join('; '),
  // Following a link must not reveal the address of the node to another site.
  'referrer-policy': 'no-referrer',
}

export function docsRoutes({ staticFiles }: ApiContext): Route[] {
  const open = {
    method: 'GET',
    access: 'open',
    listeners: ['plain', 'tls'],
    isNeverForwarded: true,
    schema: { summary: 'The documentation', hide: true },
  } as const
  const find = (path: string) => staticFiles?.find('docs', path)
  return [
    route({
      ...open,
      url: '/docs',
      // Redirect, because the relative links of the pages work only with the trailing slash.
      handler: async (_request, reply) => void reply.code(302).headers({ location: '/docs/' }),
    }),
    route({
      ...open,
      url: '/docs/*',
      handler: async (request, reply) => {
        const [path = ''] = request.url.slice('/docs/'.length).split('?', 1)
        const isDirectory = path === '' || path.endsWith('/')
        const file = isDirectory ? find(`${path}index.html`) : (find(path) ?? find(`${path}.html`))
        if (file === undefined) {
          throw new JangadaError('JGD_NOT_FOUND', 'the documentation has no such page', {
            hint: '/docs/ lists all pages',
          })
        }
        return answerFile(file, request, reply.headers(securityHeaders))
      },
    }),
  ]
}
