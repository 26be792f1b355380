import t from 'tap'
import { splitWords } from '../../../../src/tools/cli/completion/words.ts'

t.test('a command line is split and unquoted as a shell does it', async (t) => {
  const variables: Record<string, string> = { HOME: '/home/a b', X: 'x' }
  for (const [line, previous, current] of [
    ['A=1 dist/jangada  a ', ['a'], ''],
    [String.raw`jangada 'a b' "c \"d\"" e\ f g\@`, ['a b', 'c "d"', 'e f'], 'g@'],
    [`jangada ~/t $X/t "\${X}y" '$X' $NO ~/`, ['/home/a b/t', 'x/t', 'xy', '$X', '$NO'], '~/'],
    [`jangada "a b`, [], 'a b'],
  ] as const) {
    t.same(
      splitWords(line, (name) => variables[name]),
      { previous, current },
      line,
    )
  }
})
