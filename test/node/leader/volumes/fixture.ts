/** What the simulated tests of the volume controller share. */
import type { SimulatedCluster } from '../../../sim/cluster.ts'

export const copies = 'VolumeCopyInterval=1s'
export const byPolicy = `${copies}\nVolumeFailoverAfter=2s\nVolumeFailoverMaxLoss=10s`
/** Only two of three machines have this label, so no other takes the place of a lost owner. */
export const onTwo = 'MachineMetadata=disk=ssd'
export const failover = { kind: 'failover', volume: 'data' } as const

export const fullCopies = ({ machines }: SimulatedCluster): number =>
  machines.flatMap(({ engine }) => engine.volumeTools.sent).filter((each) => !each.isIncremental)
    .length
