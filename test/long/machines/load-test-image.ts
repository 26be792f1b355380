/** Builds the Dockerfile of `examples/load-test` on the hosts of a test cluster. */
import path from 'node:path'
import { examplesDirectory, hostNames } from '../../../rack/demo/expected-state.ts'
import type { Rack } from '../../../rack/rack.ts'
import { debianWithPackages, nodeWithPackages } from './base-images.ts'

const buildMsMax = 600_000

/** The two directories that together stand in for the Dockerfile's base image. The first call takes minutes. */
export const loadTestBase = (onStage: (what: string) => void): Promise<string[]> =>
  Promise.all([debianWithPackages('load-test', onStage), nodeWithPackages('load-test')])

/** Gives every host the image `load-test:1`. */
export async function buildLoadTestImage(rack: Rack, base: readonly string[]): Promise<void> {
  const script = `tar -c -C "$1" . -C "$2" app usr/local/bin/node usr/local/bin/npm usr/local/lib/node_modules |
      docker import - node:24-bookworm-slim
    docker build --network none -t load-test:1 "$0"`
  const command = ['sh', '-ec', script, path.join(examplesDirectory, 'load-test'), ...base]
  await Promise.all(
    hostNames(rack).map((host) => rack.sh(host, command, { timeoutMs: buildMsMax })),
  )
}
