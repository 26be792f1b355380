/** The pages about units: the list, and one unit or template. */
import { h } from 'preact'
import { useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { PageChrome, PlacementReason, ProjectService } from '../../node/api/dashboard/views.ts'
import type { UnitPage, UnitsPage } from '../../node/api/dashboard/views.ts'
import { instanceCount, rollBack, scaleService, scaleTemplate } from '../actions.ts'
import { start, startable, stop } from '../actions.ts'
import { type Action, InBrowser, type LogLine } from '../context.ts'
import { numberText, sentence } from '../format.ts'
import { graphsCard } from '../graphs.ts'
import { type Markup, tags } from '../html.ts'
import { ActionButton, age, card, countsText, empty, eventList, Filter, heading } from '../parts.ts'
import { instanceTable, join, listTable, machineLink, pager, serviceTable } from '../parts.ts'
import { jobLink, status, unitLink } from '../parts.ts'

const { a, button, code, div, form, input, li, p, pre, span, ul } = tags

/**
 * The highest count in the "Scale" form of a template. Scaling needs the list of instances (`UnitPage.targets`), and
 * the node omits that list for a template with more instances than this.
 */
const instancesMax = 500

export const unitsPage = ({ services }: UnitsPage): Markup =>
  join(
    heading(
      'Units',
      `${numberText(services.total)} units and templates`,
      h(Filter, { hint: 'Name or image' }),
    ),
    div(
      { class: 'card' },
      services.total === 0 ? empty('No unit matches.') : serviceTable(services.items, true),
      pager(services),
    ),
  )

export function unitPage(page: UnitPage, { scope }: PageChrome): Markup {
  const { service, isTemplate, template, job, instances, file, why, project, events, graphs } = page
  const mayAct = scope === 'deploy' || scope === 'admin'
  const details = [file?.description, service.image].filter(Boolean).map((text) => ` · ${text}`)
  return join(
    heading(
      service.name,
      join(
        status(service.health, service.state),
        details,
        template && join(' · instance of ', unitLink(template)),
        job && join(' · instance of the job ', jobLink(job)),
      ),
      mayAct && actionsOf(page),
    ),
    div(
      { class: 'columns' },
      card(
        'Instances',
        countsText(service.counts),
        instances.total === 0
          ? empty('This template has no instances.')
          : instanceTable(instances, isTemplate ? null : 'unit'),
      ),
      why &&
        card('Placement', isTemplate && join('of ', unitLink(why.unit)), reasonList(why.reasons)),
    ),
    graphsCard(graphs),
    file === undefined
      ? instances.total > 0 &&
          empty(
            'Sign in with the "read" scope to see the logs, the file and the reasons for the placement.',
          )
      : h(Logs, { pattern: isTemplate ? service.name.replace('@', '@*') : service.name }),
    div(
      { class: 'columns' },
      file && card('Unit file', file.name, pre({ class: 'file' }, file.text)),
      div(
        { class: 'stack' },
        project && revisionsCard(project, mayAct),
        card('Events', null, eventList(events)),
      ),
    ),
  )
}

function actionsOf({ service, isTemplate, file, targets, project }: UnitPage): Markup | undefined {
  if (targets === undefined) return undefined
  const toStart = startable(targets)
  const toStop = targets.flatMap(({ name, desired }) => (desired === 'launched' ? name : []))
  const currentCount =
    isTemplate && file?.name === service.name ? instanceCount(service.name, targets) : undefined
  const scale =
    project === undefined
      ? currentCount !== undefined && {
          ...{ count: currentCount, max: instancesMax },
          actionFor: (count: number) => scaleTemplate(service.name, targets, count),
        }
      : project.replicas !== 'global' && {
          ...{ count: project.replicas, max: project.replicasMax },
          actionFor: (count: number) => scaleService(project, count),
        }
  return div(
    { class: 'actions' },
    scale && h(Scale, scale),
    toStart.length > 0 && h(ActionButton, { action: start(toStart) }),
    toStop.length > 0 && h(ActionButton, { action: stop(toStop) }),
  )
}

function Scale(properties: { count: number; max: number; actionFor: (count: number) => Action }) {
  const { count, max, actionFor } = properties
  const browser = useContext(InBrowser)
  // The field shows the current number of instances until someone types into it.
  const [typed, setTyped] = useState<string | undefined>(undefined)
  if (browser === undefined) return null
  const onSubmit = (event: Event): void => {
    event.preventDefault()
    browser.perform(actionFor(Number(typed ?? count)))
    setTyped(undefined)
  }
  return form(
    { class: 'scale', onSubmit },
    input({
      ...{ type: 'number', min: 0, max, required: true, 'aria-label': 'Number of instances' },
      value: typed ?? count,
      onInput: ({ currentTarget }) => setTyped(currentTarget.value),
    }),
    button('Scale'),
  )
}

const verdictTexts = { placed: 'Placed on', possible: 'Could run on', refused: 'Not on' }

export const reasonList = (reasons: readonly PlacementReason[]): Markup =>
  ul(
    { class: 'reasons' },
    reasons.map(({ verdict, machines, count, reason, remedy }) =>
      li(
        p(
          status(
            verdict === 'placed' ? 'good' : remedy === '' ? 'off' : 'waiting',
            verdictTexts[verdict],
          ),
          machines.map((machine, at) => join(at === 0 ? ' ' : ', ', machineLink(machine))),
          count > machines.length && ` and ${numberText(count - machines.length)} more`,
        ),
        p({ class: 'note' }, sentence(reason), remedy !== '' && ` Next: ${remedy}`),
      ),
    ),
  )

function revisionsCard(project: ProjectService, mayAct: boolean): Markup {
  const [current] = project.revisions
  return card(
    'Revisions',
    `project ${project.project}`,
    listTable(project.revisions, ({ number }) => String(number), [
      {
        title: 'Revision',
        cell: ({ number, rollbackCause }) =>
          join(
            `${number}${number === current?.number ? ' (current)' : ''}`,
            rollbackCause !== '' && p({ class: 'note' }, `Automatic rollback: ${rollbackCause}`),
          ),
      },
      { title: 'Deployed', cell: ({ createdMs }) => age(createdMs, ' ago') },
      mayAct && {
        title: 'Action',
        style: 'end',
        cell: ({ number }) =>
          number !== current?.number &&
          h(ActionButton, {
            action: rollBack(project, number),
            name: `Roll back to revision ${number}`,
          }),
      },
    ]),
  )
}

/** Follows the end of the log, unless the reader has scrolled up. */
function Logs({ pattern }: { readonly pattern: string }): Markup {
  const follow = useContext(InBrowser)?.followLogs
  const [lines, setLines] = useState<readonly LogLine[]>([])
  const element = useRef<HTMLDivElement>(null)
  const isAtEnd = useRef(true)
  useEffect(() => follow?.(pattern, setLines), [follow, pattern])
  useLayoutEffect(() => {
    if (isAtEnd.current) element.current?.scrollTo(0, element.current.scrollHeight)
  }, [lines])
  const onScroll = ({ currentTarget: box }: { currentTarget: HTMLElement }): void => {
    isAtEnd.current = box.scrollHeight - box.scrollTop - box.clientHeight < 8
  }
  const line = ({ id, atMs, unit, text }: LogLine): Markup =>
    div(
      { key: id, class: unit === undefined ? 'notice' : undefined },
      atMs !== undefined && span(`${new Date(atMs).toTimeString().slice(0, 8)} `),
      unit !== undefined && unit !== pattern && span(`${unit.replace(/\.\w+$/, '')} `),
      text,
    )
  return card(
    'Logs',
    code(`jangada logs -f '${pattern}'`),
    follow === undefined
      ? empty(a({ href: `/logs?unit=${encodeURIComponent(pattern)}` }, 'Show the last lines'))
      : div(
          {
            class: 'logs',
            ref: element,
            onScroll,
            tabIndex: 0,
            role: 'group',
            'aria-label': 'Logs',
          },
          lines.length === 0 ? span('No output.') : lines.map(line),
        ),
  )
}
