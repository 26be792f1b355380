/** Asks for the confirmation of an action, runs it, and shows its result. */
import { render } from 'preact'
import type { Action, Browser } from '../context.ts'
import { tags } from '../html.ts'
import { join, mark, prose } from '../parts.ts'
import { api } from './connection.ts'

const { button, dialog, div, form, h2, p } = tags

/** How long a success message is shown. An error stays until it is closed. */
const successShownMs = 6000

interface Outcome {
  readonly health: 'waiting' | 'good' | 'bad'
  readonly text: string
}

/** `print` prints the names of units in each question and result. */
export function actionPerformer(
  container: HTMLElement,
  print: (text: string) => string,
): Browser['perform'] {
  let actionToConfirm: Action | undefined
  let outcome: Outcome | undefined
  const show = (next: Outcome | undefined): void => {
    outcome = next
    render(
      join(
        actionToConfirm && confirmationDialog(actionToConfirm, onResponse),
        toast(outcome, show),
      ),
      container,
    )
  }
  const run = async (action: Action): Promise<void> => {
    show({ health: 'waiting', text: `${action.label}…` })
    const result = await action.run(api).then(
      (text): Outcome => ({ health: 'good', text: print(text) }),
      ({ message }: Error): Outcome => ({ health: 'bad', text: print(message) }),
    )
    show(result)
    if (result.health === 'good')
      setTimeout(() => {
        if (outcome === result) show(undefined)
      }, successShownMs)
  }
  const onResponse = (action: Action, isConfirmed: boolean): void => {
    actionToConfirm = undefined
    if (isConfirmed) void run(action)
    else show(outcome)
  }
  show(undefined)
  return (action) => {
    // A second click must not repeat an action that still runs.
    if (outcome?.health === 'waiting') return
    if (action.question === undefined) void run(action)
    else {
      const { title, text } = action.question
      actionToConfirm = { ...action, question: { title: print(title), text: print(text) } }
      show(undefined)
      container.querySelector('dialog')?.showModal()
    }
  }
}

/** The focus begins on "Cancel", and the escape key cancels too. */
const confirmationDialog = (
  action: Action,
  onResponse: (action: Action, isConfirmed: boolean) => void,
) =>
  dialog(
    {
      'aria-labelledby': 'question',
      onClose: ({ currentTarget }) => onResponse(action, currentTarget.returnValue === 'yes'),
    },
    h2({ id: 'question' }, prose(action.question?.title ?? '')),
    p(prose(action.question?.text ?? '')),
    form(
      { method: 'dialog', class: 'actions' },
      button({ value: 'no' }, 'Cancel'),
      button({ value: 'yes', class: 'primary' }, action.label),
    ),
  )

const toast = (outcome: Outcome | undefined, show: (next: undefined) => void) =>
  div(
    { role: 'status' },
    outcome &&
      div(
        { class: `toast ${outcome.health}` },
        mark(outcome.health),
        p(prose(outcome.text)),
        outcome.health === 'bad' && button({ onClick: () => show(undefined) }, 'Close'),
      ),
  )
