/** The form that silences an alert, and the list of silences. */
import { h } from 'preact'
import { useContext, useState } from 'preact/hooks'
import type { AlertItem, Paged, SilenceItem } from '../node/api/dashboard/views.ts'
import { type Action, InBrowser } from './context.ts'
import { countText, longDurationText } from './format.ts'
import { type Markup, tags } from './html.ts'
import { ActionButton, card, join, listTable, note, shown, usePrinter } from './parts.ts'

const { button, form, input, label } = tags

const addSilence = ({ matchers }: AlertItem, hours: number, reason: string): Action => ({
  label: 'Silence',
  run: async (api) => {
    await api('POST', '/v1/silences', { ...matchers, reason, durationMs: hours * 3_600_000 })
    return `The alert is silenced for ${countText(hours, 'hour')}.`
  },
})

const endSilence = ({ id }: SilenceItem): Action => ({
  label: 'End',
  question: { title: 'End this silence?', text: 'Its alerts are sent if they still fire.' },
  run: (api) => api('DELETE', `/v1/silences/${id}`).then(() => 'The silence has ended.'),
})

/** A button that opens the form. */
export function SilenceForm({ alert }: { alert: AlertItem }): Markup | null {
  const browser = useContext(InBrowser)
  const print = usePrinter()
  const [isOpen, setOpen] = useState(false)
  if (browser === undefined) return null
  const toggle = { type: 'button', onClick: () => setOpen(!isOpen) } as const
  if (!isOpen)
    return button({ ...toggle, 'aria-label': `Silence: ${print(alert.message)}` }, 'Silence')
  const onSubmit = (event: Event & { currentTarget: HTMLFormElement }): void => {
    event.preventDefault()
    const fields = new FormData(event.currentTarget)
    browser.perform(addSilence(alert, Number(fields.get('hours')), fields.get('reason') as string))
    setOpen(false)
  }
  return form(
    { class: 'silence', onSubmit },
    label('Reason', input({ name: 'reason', required: true, maxLength: 256, ref: focus })),
    label(
      'Hours',
      input({ name: 'hours', type: 'number', min: 1, max: 720, required: true, defaultValue: '1' }),
    ),
    button({ class: 'primary' }, 'Silence'),
    button(toggle, 'Cancel'),
  )
}

const focus = (field: HTMLElement | null): void => field?.focus()

const matchersText = ({ matchers }: SilenceItem): string =>
  Object.entries(matchers)
    .map(([name, value]) => `${name} ${value}`)
    .join(', ')

export const silenceList = ({ items, total }: Paged<SilenceItem>, mayEnd: boolean): Markup =>
  card(
    'Silences',
    total > items.length && `${items.length} of ${total}`,
    listTable(items, ({ id }) => id, [
      { title: 'Alerts of', cell: (each) => join(shown(matchersText(each)), note(each.reason)) },
      { title: 'By', style: 'optional', cell: ({ by }) => by },
      { title: 'Left', style: 'number', cell: ({ leftMs }) => longDurationText(leftMs) },
      mayEnd && {
        title: 'Action',
        style: 'number',
        cell: (each) =>
          h(ActionButton, {
            action: endSilence(each),
            name: `End the silence of ${matchersText(each)}`,
          }),
      },
    ]),
  )
