import t from 'tap'
import { type Generation, unitName } from '../../../src/base/ids.ts'
import { KeptVolumes, type KeptVolumesOptions } from '../../../src/node/agent/kept-volumes.ts'
import type { LabelledVolume } from '../../../src/ports/volumes.ts'
import { silentLog } from '../api/fixture.ts'

const placement = { unit: unitName('db.service'), generation: 7 as Generation }

function setUp(declared: readonly string[]) {
  const state = {
    volumes: [] as LabelledVolume[],
    placed: undefined as ReturnType<KeptVolumesOptions['placedUnits']>,
  }
  const kept = new KeptVolumes({
    clusterId: 'ours',
    log: silentLog,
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

t.test('only paths without a mount get a kept volume', async (t) => {
  const { kept } = setUp(['/named/', 'mounted', '/memory', '/data'])
  const HostConfig = {
    Binds: ['named:/named:ro'],
    Mounts: [{ Type: 'bind', Source: '/srv', Target: '/mounted' }],
    Tmpfs: { '/memory': '' },
  } as const
  const container = await kept.addTo(
    { Image: 'db', Volumes: { '/own': {} }, HostConfig },
    placement,
  )
  t.same(
    container.HostConfig?.Mounts?.map(({ Target }) => Target),
    ['/mounted', '/data', '/own'],
  )
})

t.test('a volume is removed only when its placement is known to be gone', async (t) => {
  const { kept, state } = setUp(['/data'])
  const [mount] = (await kept.addTo({ Image: 'db' }, placement)).HostConfig?.Mounts ?? []
  const labels = mount?.VolumeOptions?.Labels ?? {}
  const ofUser = { name: 'data-of-a-user', labels }
  state.volumes = [{ name: mount?.Source ?? '', labels }, ofUser]

  t.notOk(await kept.removeUnused(), 'after a restart, the placements are not known yet')
  state.placed = [{ name: placement.unit, generation: placement.generation }]
  t.ok(await kept.removeUnused())
  t.equal(state.volumes.length, 2)
  state.placed = []
  t.ok(await kept.removeUnused())
  t.same(state.volumes, [ofUser])
})
