/** `jangada compose-reader`: plans the Compose file on standard input. See `client.ts`. */
import { buffer } from 'node:stream/consumers'
import { deserialize, serialize } from 'node:v8'
import { planStandalone, type StandaloneFile } from '../../core/compose/standalone.ts'
import type { BlobMountPlan } from '../../core/compose/plan.ts'
import type { ComposeFileResult } from '../../node/api/context.ts'
import { projectFiles } from '../../platform/files/project-files.ts'
import { writeBytes } from '../../platform/standard-output.ts'
import { assert } from '../../base/assert.ts'

export async function runComposeReader(): Promise<void> {
  const planned = planStandalone(deserialize(await buffer(process.stdin)) as StandaloneFile)
  const archives = new Map<BlobMountPlan, Uint8Array>()
  for (const mount of planned.plan?.services.flatMap(({ blobMounts }) => blobMounts) ?? []) {
    assert(mount.source.kind === 'text', 'a file that was sent alone mounts no path')
    archives.set(mount, await buffer((await projectFiles().pack(mount.source)).archive()))
  }
  await writeBytes(process.stdout, serialize({ ...planned, archives } satisfies ComposeFileResult))
}
