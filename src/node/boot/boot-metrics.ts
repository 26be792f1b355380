/** Counts the boots that this node serves: how long they take, and why they fail. */
import type { BootStep, OnBootStep } from '../../core/netboot/boots/step.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { BootTimeline } from './boot-timeline.ts'

/** Returns a function that records a step in `timeline` and counts it. */
export const recordAndCount =
  (timeline: BootTimeline, metrics: Metrics): OnBootStep =>
  (mac, step, atMs) => {
    const reason = failureOf(step)
    if (reason !== undefined) metrics.count('jangada_boot_failures_total', { reason })
    const stages = timeline.get(mac)?.stages ?? []
    // Count each boot only once: the initramfs repeats its report if it gets no response.
    const hasStarted = stages.some(({ kind, state }) => kind === 'system' && state === 'done')
    if (step.kind === 'report' && reason === undefined && stages[0] && !hasStarted) {
      metrics.observe('jangada_boot_duration_seconds', Math.max(0, atMs - stages[0].beganMs))
    }
    timeline.recordStep(mac, step, atMs)
  }

function failureOf(step: BootStep): string | undefined {
  if (step.kind === 'report') return step.word === 'system-starts' ? undefined : step.word
  if (step.kind === 'file-end') return step.complete ? undefined : 'incomplete-file'
  if (step.kind === 'wait') return 'no-script'
  return ['no-offer', 'other-server', 'no-loader'].includes(step.kind) ? step.kind : undefined
}
