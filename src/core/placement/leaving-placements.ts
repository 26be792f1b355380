/** Placements that the rules ignore: those of a fenced unit that is being stopped, and displaced ones. */
import type { SchedulerPlacement, Snapshot } from './types.ts'

/** Whether the placement remains only because an old container may still run. */
export const isLeaving = ({ fence, displaced }: SchedulerPlacement): boolean =>
  fence?.isLeaving === true || displaced !== undefined

/** The snapshot as the rules see it: without the placements that remain only for an old container (`isLeaving`). */
export const withoutLeavingPlacements = (snapshot: Snapshot): Snapshot =>
  snapshot.placements.some(isLeaving)
    ? { ...snapshot, placements: snapshot.placements.filter((each) => !isLeaving(each)) }
    : snapshot
