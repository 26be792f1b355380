/** Says what a restore would bring back, how old that is, and what it would lack. */
import type { BackupsPage, BackupTargetItem } from '../../node/api/dashboard/views.ts'
import { numberText, sizeText } from '../format.ts'
import { type Markup, tags } from '../html.ts'
import { age, banner, card, empty, heading, join, listTable, note, pager } from '../parts.ts'
import { shownProse, status, timeUntil } from '../parts.ts'

const { a, code, div, span } = tags

type Restore = NonNullable<BackupsPage['restore']>

const taskNames = { backup: 'A backup', verify: 'A verification', restore: 'A restore' }

export const backupsPage = ({ restore, targets, task }: BackupsPage): Markup =>
  join(
    heading('Backups', 'What a restore would bring back if all machines were gone'),
    restore === null ? noBackup(targets.length > 0) : verdict(restore),
    task &&
      banner(
        'off',
        join(`${taskNames[task.kind]} has been running for `, age(task.startedMs)),
        note(`${task.step || 'starting'} (${sizeText(task.bytes)} so far)`),
      ),
    restore && dataCard(restore),
    targets.length > 0 &&
      card('Targets', join('Earlier backups: ', code('jangada backup ls')), targetTable(targets)),
  )

const noBackup = (hasTarget: boolean): Markup =>
  banner(
    'bad',
    'There is no backup, so all data would be lost',
    span(
      { class: 'note' },
      'Next: ',
      code(hasTarget ? 'jangada backup run' : 'jangada backup add TARGET'),
      '. ',
      a({ href: '/docs/backup.html' }, 'Back up and restore'),
    ),
  )

function verdict({ survives, startedMs, missing, risks }: Restore): Markup {
  const notes = [
    span(
      { class: 'note' },
      'The backup is ',
      age(startedMs),
      ' old. All later changes would be lost.',
    ),
    risks.map(note),
  ]
  if (survives) return banner('good', 'The cluster can be restored', notes)
  if (missing === 0) return banner('waiting', 'A restore is not certain', notes)
  const places = missing === 1 ? 'volume or path' : 'volumes or paths'
  return banner('bad', `A restore would lack ${numberText(missing)} ${places}`, notes)
}

const dataCard = ({ data, listsVolumes }: Restore): Markup =>
  card(
    'Data',
    a({ href: '/docs/backup.html#restore-a-volume-or-a-project' }, 'How to restore'),
    data.total > 0 &&
      div(
        { class: 'backup-data' },
        listTable(data.items, ({ name }) => name, [
          { title: 'State', style: 'word', cell: ({ health, state }) => status(health, state) },
          {
            title: 'Volume or path',
            cell: ({ name, reason }) => join(shownProse(name), note(reason)),
          },
        ]),
      ),
    pager(data),
    empty(
      join(
        !listsVolumes && 'The saved volumes are too many to list. ',
        'Each backup has the services, secrets, uploaded files, built images and certificates.',
      ),
    ),
  )

const when = (atMs: number | null): Markup | string => (atMs === null ? 'never' : age(atMs, ' ago'))

/** A phone has no room for the columns with the times. */
const targetState = ({ health, state, startedMs, verifiedMs }: BackupTargetItem): Markup =>
  join(
    status(health, state),
    span(
      { class: 'narrow' },
      span({ class: 'note' }, 'Last: ', when(startedMs)),
      span({ class: 'note' }, 'Verified: ', when(verifiedMs)),
    ),
  )

export const targetTable = (targets: readonly BackupTargetItem[]): Markup =>
  listTable(targets, ({ name }) => name, [
    {
      title: 'Target',
      cell: ({ name, problems }) =>
        join(span({ class: 'label', title: name }, name), problems.map(note)),
    },
    { title: 'State', style: 'word', cell: targetState },
    { title: 'Last backup', style: 'optional number', cell: ({ startedMs }) => when(startedMs) },
    { title: 'Verified', style: 'optional number', cell: ({ verifiedMs }) => when(verifiedMs) },
    targets.some(({ nextMs }) => nextMs !== null) && {
      title: 'Next backup',
      style: 'optional number',
      cell: ({ nextMs }) => (nextMs === null ? 'due' : timeUntil(nextMs)),
    },
  ])
