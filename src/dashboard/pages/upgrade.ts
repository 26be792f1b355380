/** The last upgrade and the last rolling reboot. */
import type { MaintenanceItem, UpgradePage } from '../../node/api/dashboard/views.ts'
import { countText, numberText, sentence } from '../format.ts'
import { type Markup, tags } from '../html.ts'
import { age, banner, card, empty, heading, join, listTable, machineLink } from '../parts.ts'
import { note, pager, progressBar, prose, shownProse, status } from '../parts.ts'

const { code, div } = tags

export function upgradePage({ upgrade, reboot }: UpgradePage): Markup {
  const cards = [
    maintenanceCard('Upgrade', upgrade, 'jangada cluster upgrade FILE'),
    maintenanceCard('Rolling reboot', reboot, 'jangada machine reboot --all'),
  ]
  const isRebootUnfinished = reboot?.health === 'waiting' || reboot?.health === 'bad'
  return join(
    heading('Upgrade', 'The last upgrade and the last rolling reboot'),
    div({ class: 'columns' }, isRebootUnfinished ? cards.toReversed() : cards),
  )
}

function maintenanceCard(title: string, item: MaintenanceItem | null, command: string): Markup {
  if (item === null)
    return card(title, null, empty(join('None yet. Start one with ', code(prose(command)), '.')))
  const { health, summary, notes, startedMs, counts, machines } = item
  const { good, waiting, bad, off: rest } = counts
  const percent = Math.floor((100 * good) / Math.max(1, machines.total))
  return card(
    title,
    join(
      `${numberText(good)} of ${countText(machines.total, 'machine')}`,
      ' · started ',
      age(startedMs, ' ago'),
    ),
    div(
      { class: 'turns' },
      banner(health, shownProse(sentence(summary)), notes.map(note)),
      progressBar(title, { good, waiting, bad, rest }, percent),
    ),
    listTable(machines.items, ({ id }) => id, [
      { title: 'Machine', cell: machineLink },
      { title: 'State', cell: (turn) => status(turn.health, turn.state) },
      machines.items.some(({ version }) => version) && {
        title: 'Version',
        cell: ({ version }) => version,
      },
    ]),
    pager(machines),
  )
}
