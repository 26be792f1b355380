import t from 'tap'
import { revision, unitName } from '../../../../src/base/ids.ts'
import {
  keptUnusedMs,
  KeptVolumes,
  type KeptVolumesOptions,
} from '../../../../src/node/agent/volumes/kept-volumes.ts'
import type { LabelledVolume } from '../../../../src/ports/engine/volumes.ts'
import { silentLog } from '../../api/fixture.ts'

const unit = unitName('db.service')

function setUp(declared: readonly string[]) {
  const state = {
    nowMs: 0,
    volumes: [] as LabelledVolume[],
    placed: undefined as ReturnType<KeptVolumesOptions['placedUnits']>,
  }
  const kept = new KeptVolumes({
    clusterId: 'ours',
    log: silentLog,
    clock: { monotonicMs: () => state.nowMs },
    unitRevisionOf: () => revision(7),
    placedUnits: () => state.placed,
    volumes: {
      declaredBy: async () => declared,
      list: async () => state.volumes,
      remove: async (name) => {
        state.volumes = state.volumes.filter((each) => each.name !== name)
        return true
      },
    },
  })
  return { kept, state }
}

t.test('only VOLUME paths without a mount get a volume that outlives the container', async (t) => {
  const { kept } = setUp(['/named/', 'mounted', '/memory', '/data'])
  const HostConfig = {
    Binds: ['named:/named:ro'],
    Mounts: [{ Type: 'bind', Source: '/srv', Target: '/mounted' }],
    Tmpfs: { '/memory': '' },
  } as const
  const container = await kept.addToContainer(
    { Image: 'db', Volumes: { '/own': {} }, HostConfig },
    unit,
  )
  t.same(
    container.HostConfig?.Mounts?.map(({ Target }) => Target),
    ['/mounted', '/data', '/own'],
  )
})

t.test('a volume is not removed until a day after its unit has left the machine', async (t) => {
  const { kept, state } = setUp(['/data'])
  const [mount] = (await kept.addToContainer({ Image: 'db' }, unit)).HostConfig?.Mounts ?? []
  const labels = mount?.VolumeOptions?.Labels ?? {}
  const userVolume = { name: 'data-of-a-user', labels }
  state.volumes = [{ name: mount?.Source ?? '', labels }, userVolume]

  const afterADay = (placed: typeof state.placed): Promise<boolean> => {
    state.placed = placed
    state.nowMs += keptUnusedMs
    return kept.removeUnused()
  }
  t.notOk(await afterADay(undefined), 'after a restart, the placements are not known yet')
  t.notOk(await afterADay([]), 'the unit has only just left')
  t.ok(await afterADay([{ name: unit }]), 'the unit has come back')
  t.notOk(await afterADay([]))
  t.equal(state.volumes.length, 2)
  t.ok(await afterADay([]))
  t.same(state.volumes, [userVolume])
})
