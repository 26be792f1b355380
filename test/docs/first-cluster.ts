/** The story of the README's first cluster: what a new user types on three servers. `first-cluster.rack.test.ts` runs it. */
import type { Step, Story } from './story.ts'

const type = (on: string, start: string, step: Step = {}): Story => ({
  page: 'README.md',
  on,
  selects: ({ section, text }) => section === 'A first cluster' && text.startsWith(start),
  steps: { [start]: step },
})

/** The user pastes the line that `init` has printed. */
const paste = { 'echo TOKEN | jangada join ADDRESS': 'eval "$(grep "jangada join" init.output)"' }

export const firstCluster: readonly Story[] = [
  ...['n1', 'n2', 'n3'].map((on) => type(on, 'apt install')),
  type('n1', 'jangada init', { saves: 'init.output' }),
  ...['n2', 'n3'].map((on) => type(on, 'echo TOKEN', { replace: paste })),
  type('n1', 'jangada compose up'),
  type('n1', 'curl', { replace: { SERVER: 'n3' } }),
]
