/** Which reports of machines may pin the image of a revision. */
import t from 'tap'
import type { RevisionRecord } from '../../../../src/core/records/schemas/service.ts'
import { withFirstImages } from '../../../../src/node/leader/rollout/first-images.ts'
import { runs } from '../../../support/unit-state.ts'

const digest = `sha256:${'d'.repeat(64)}`
const fileWith = (run: string) => `[Service]\nExecStart=/usr/bin/docker run ${run}\n`

interface Case {
  readonly state?: object
  /** `null`: the unit is not placed on the machine. */
  readonly placement?: object | null
  readonly revision?: Partial<RevisionRecord>
}

function pinned({ state, placement, revision }: Case) {
  const value = { id: 'r', file: fileWith('team/app'), ...revision }
  const model = {
    revisions: { get: (_: string, id: string) => (id === 'r' ? { value } : undefined) },
  }
  const reported = { hash: 'r', run: runs.running, registryDigest: digest }
  const copy = {
    machine: 'm',
    placement: placement === null ? undefined : { hash: 'r', ...placement },
    state: { ...reported, image: 'team/app', imageDigest: 'id', ...state },
  }
  const units = [{ record: { revision: 'r', hash: 'r' }, copies: [copy] }]
  return withFirstImages(model as never, 'app@.service', units as never)[0]?.value.image
}

t.test('a working container pins its digest, in the repository of the file', async (t) => {
  const image = { name: 'team/app', digest, id: 'id' }
  t.same(pinned({}), image)
  t.same(pinned({ state: { image: 'attacker/app' } }), image)
  t.same(pinned({ state: { run: runs.completed, final: true } }), image)
})

t.test('nothing is pinned', async (t) => {
  const earlier = { name: 'team/app', digest: `sha256:${'e'.repeat(64)}` }
  const cases: Record<string, Case> = {
    'by a machine on which the unit is not placed': { placement: null },
    'by a machine that may not run the revision': { placement: { displaced: true } },
    'by a machine on which another revision is placed': { placement: { hash: 'old' } },
    'by the container of another revision': { state: { hash: 'old' } },
    'by the old container during an update': { state: { run: runs.pulling } },
    'by an unhealthy container': { state: { run: { state: 'running', health: 'unhealthy' } } },
    'a second time': { revision: { image: earlier } },
    'if the image depends on the instance': { revision: { file: fileWith('team/app:%i') } },
    'if the image depends on the machine': { revision: { file: fileWith('team/app:%H') } },
    'if the file has a digest': { revision: { file: fileWith(`team/app@${digest}`) } },
    'with --pull=never': { revision: { file: fileWith('--pull=never team/app') } },
  }
  for (const [name, each] of Object.entries(cases)) t.equal(pinned(each), undefined, name)
})
