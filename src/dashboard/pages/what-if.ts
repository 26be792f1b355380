/** Draws machines against services: what the loss of each machine would do. */
import { listNames } from '../../base/text/text.ts'
import type { LossItem, WhatIfPage } from '../../node/api/dashboard/views.ts'
import { countText, durationText, numberText } from '../format.ts'
import { type Markup, tags } from '../html.ts'
import {
  card,
  empty,
  heading,
  join,
  mark,
  note,
  prose,
  shownProse,
  status,
  unitLink,
} from '../parts.ts'

const { b, code, details, div, li, p, span, summary, table, tbody, td, th, thead, tr, ul } = tags

type Answer = NonNullable<WhatIfPage['last']>

const words = {
  bad: 'fails',
  waiting: 'is interrupted',
  good: 'keeps serving',
  off: 'not affected',
}
/** If the names of the machines need more letters than fit on a phone, they are written vertically. */
const flatLettersMax = 24

const command = (): Markup => code(prose('jangada machine what-if'))

export function whatIfPage({ last }: WhatIfPage): Markup {
  const title = heading('What if', 'What the loss of one machine would do')
  if (last === null) {
    const text =
      'The leader begins a minute after its election, and leaves out very large clusters and those of one machine. Ask now with '
    return join(title, card('No prediction', false, empty(join(text, command(), '.'))))
  }
  const { losses, machines, isCurrent } = last
  const legend = span(
    { class: 'legend' },
    (['bad', 'waiting', 'good'] as const).map((health) => span(mark(health), words[health])),
  )
  return join(
    title,
    verdict(last),
    div(
      { class: isCurrent ? 'columns losses' : 'columns losses outdated' },
      card(
        isCurrent ? 'Services by lost machine' : 'Before the change',
        legend,
        grid(last),
        machines > losses.length &&
          empty(
            join(
              `These are the worst ${losses.length} of ${numberText(machines)} machines. For all, run `,
              command(),
              '.',
            ),
          ),
      ),
      card(
        isCurrent ? 'Outcomes and reasons' : 'Outcomes before the change',
        false,
        losses.map(reasons),
      ),
    ),
  )
}

function verdict({ critical, isCurrent, ageMs }: Answer): Markup {
  const checked = `Checked ${durationText(ageMs)} ago.`
  const banner = (health: keyof typeof words, title: string, text = checked): Markup =>
    div({ class: `banner ${health}` }, mark(health), p(b(prose(title)), note(text)))
  if (!isCurrent)
    return banner(
      'waiting',
      'This prediction is out of date',
      `${checked} The cluster has changed since, and the leader will check again.`,
    )
  if (critical.length === 0)
    return banner('good', 'The cluster survives the loss of any one machine')
  return banner('bad', `The cluster does not survive the loss of ${listNames(critical, ' or ')}`)
}

function grid({ services, losses }: Answer): Markup {
  const hidden = (text: string): Markup => span({ class: 'hidden' }, text)
  const whole = ({ survives }: LossItem): Markup =>
    td(mark(survives ? 'good' : 'bad'), hidden(survives ? 'survives' : 'does not survive'))
  const cell = (service: string, loss: LossItem): Markup => {
    const health = loss.services.find(({ name }) => name === service)?.health
    if (health === undefined) return td()
    return td({ class: health, title: words[health] }, mark(health), hidden(words[health]))
  }
  const isFlat =
    losses.length * Math.max(...losses.map(({ machine }) => machine.length)) <= flatLettersMax
  return table(
    { class: isFlat ? 'grid' : 'grid upright' },
    thead(
      tr(
        th({ scope: 'col' }, 'Service'),
        losses.map(({ machine }) => th({ scope: 'col', title: machine }, span(machine))),
      ),
    ),
    tbody(
      tr(th({ scope: 'row' }, b('The cluster')), losses.map(whole)),
      services.map((name) =>
        tr(
          { key: name },
          th({ scope: 'row' }, unitLink(name)),
          losses.map((loss) => cell(name, loss)),
        ),
      ),
    ),
  )
}

const reasons = ({ machine, survives, text, services, more }: LossItem): Markup =>
  details(
    { key: machine, open: !survives },
    summary(
      b(prose(machine)),
      ' ',
      survives
        ? status('good', 'the cluster survives')
        : status('bad', 'the cluster does not survive'),
    ),
    ul(
      { class: 'reasons' },
      services.map((each) =>
        li(span({ class: 'status' }, mark(each.health), shownProse(each.name)), note(each.text)),
      ),
      more > 0 && li(`It affects ${countText(more, 'more service')}.`),
      li(prose(text)),
    ),
  )
