/** The page of a service, or of one of its units. */
import { h } from 'preact'
import { useContext, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { containerNameOf } from '../../base/units/container-name.ts'
import { nameInProject } from '../../base/units/projects.ts'
import type { PageChrome, PlacementReason, UnitPage } from '../../node/api/dashboard/views.ts'
import { instanceCount, launchedOf, restart, scaleService, scaleTemplate } from '../actions.ts'
import { start, startable, stop } from '../actions.ts'
import { type Action, InBrowser, type LogLine } from '../context.ts'
import { nameOf, numberText, sentence } from '../format.ts'
import { graphsCard } from '../graphs.ts'
import { historyCard } from '../history.ts'
import { type Markup, tags } from '../html.ts'
import { ActionButton, card, countsText, empty, eventList, heading } from '../parts.ts'
import { instanceTable, jobLink, join, linkTo, machineLink, mayAct } from '../parts.ts'
import { prose, shown, shownProse, status, unitLink } from '../parts.ts'
import { scheduleCard } from '../schedules.ts'
import { addressLinks, progressBanner, projectButtons } from './applications.ts'

const { a, button, code, details, div, form, input, li, p, pre, span, summary, ul } = tags

/**
 * The highest count in the "Scale" form of a template. Scaling needs the list of instances (`UnitPage.targets`), and
 * the node omits that list for a template with more instances than this.
 */
const instancesMax = 500

export function unitPage(page: UnitPage, frame: PageChrome): Markup {
  const { service, isTemplate, instances, file, why, compose, history, events, graphs } = page
  const isGenerated = service.project !== null
  const [title, text] = isGenerated
    ? ['Compose file', compose?.composeText]
    : ['Unit file', file?.text]
  return join(
    heading(titleOf(page), detailsOf(page), mayAct(frame) && actionsOf(page)),
    progressBanner(service),
    div(
      { class: 'columns' },
      text
        ? card(title, isGenerated ? 'as it was deployed' : file?.name, pre({ class: 'file' }, text))
        : null,
      div(
        { class: 'stack' },
        service.hasSchedule ? scheduleCard(service.schedule) : instancesCard(page),
        why &&
          card('Placement', isTemplate && join('of ', unitLink(why.unit)), reasonList(why.reasons)),
      ),
    ),
    graphsCard(graphs),
    file === undefined
      ? instances.total > 0 &&
          empty(
            'Sign in with the "read" scope to see the logs, the file and the reasons for the placement.',
          )
      : h(Logs, {
          pattern: isTemplate ? service.name.replace('@', '@*') : service.name,
          command: compose && `jangada compose -p ${compose.project} logs -f ${compose.service}`,
        }),
    div(
      { class: 'columns' },
      history && historyCard(history, frame, isGenerated),
      card('Events', null, eventList(events)),
    ),
    isGenerated &&
      file &&
      details({ class: 'card' }, summary('Generated unit file'), pre({ class: 'file' }, file.text)),
  )
}

const instancesCard = ({ service, instances, isTemplate }: UnitPage): Markup =>
  card(
    service.project !== null ? 'Containers' : 'Instances',
    countsText(service.counts),
    instances.total === 0 ? empty('None.') : instanceTable(instances, isTemplate ? null : 'unit'),
  )

const titleOf = ({ service: { name, project }, template }: UnitPage): Markup =>
  project === null || template !== null
    ? span({ class: 'label' }, shown(name))
    : join(
        linkTo('project', project),
        ' / ',
        span({ class: 'label' }, nameInProject(project, name)),
      )

function detailsOf({ service, template, job, file }: UnitPage): Markup {
  const { project, health, state, content } = service
  const texts = [project === null && file?.description, content].filter(Boolean)
  return join(
    status(health, state),
    prose(texts.map((text) => ` · ${text}`).join('')),
    template &&
      join(' · instance of ', linkTo('unit', template, nameOf({ name: template, project }))),
    job && join(' · instance of the job ', jobLink(job)),
    addressLinks(service),
  )
}

function actionsOf({ service, isTemplate, file, targets, compose }: UnitPage): Markup | undefined {
  if (compose !== undefined) {
    const { replicas: count, replicasMax: max } = compose
    return div(
      { class: 'actions' },
      count !== 'global' &&
        !service.hasSchedule &&
        h(Scale, { count, max, actionFor: (to) => scaleService(compose, to) }),
      projectButtons([service], compose.project, compose.service),
    )
  }
  if (targets === undefined) return undefined
  const toStart = startable(targets)
  const launched = launchedOf(targets)
  const count =
    isTemplate && file?.name === service.name ? instanceCount(service.name, targets) : undefined
  const actionFor = (to: number): Action => scaleTemplate(service.name, targets, to)
  return div(
    { class: 'actions' },
    count !== undefined && h(Scale, { count, max: instancesMax, actionFor }),
    toStart.length > 0 && h(ActionButton, { action: start(toStart) }),
    launched.length > 0 &&
      [restart, stop].map((action) => h(ActionButton, { action: action(launched) })),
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
      type: 'number',
      min: 0,
      max,
      required: true,
      'aria-label': 'Number of instances',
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
        p({ class: 'note' }, shownProse(sentence(reason) + (remedy && ` Next: ${remedy}`))),
      ),
    ),
  )

/** Follows the end of the log, unless the reader has scrolled up. */
function Logs({ pattern, command }: { pattern: string; command: string | undefined }): Markup {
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
      unit !== undefined && unit !== pattern && span(`${containerNameOf(unit)} `),
      unit === undefined ? shown(text) : text,
    )
  return card(
    'Logs',
    code(prose(command ?? `jangada logs -f '${pattern}'`)),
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
