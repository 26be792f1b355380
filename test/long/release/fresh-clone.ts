/**
 * Runs `npm test` in a fresh clone of the last commit, on new root file systems:
 *
 *     npm run test:long -- fresh-clone     (as root)
 *
 * A test fails here if it needs a program that the set-up does not install, or root although its suffix does not say so.
 */
import t, { type Test } from 'tap'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { addDockerUser, buildBaseImage, startMirrorProxy } from '../machines/docker-user.ts'

t.setTimeout(3 * 3_600_000)
const baseImage = await buildBaseImage()
const rack = await startRack(t, { hosts: 1 })
await startMirrorProxy(rack)
const { user } = await addDockerUser(rack, 'n1', baseImage)

/** Resolves with both output streams of a script that must succeed. */
async function sh(t: Test, script: string): Promise<string> {
  const { code, stdout } = await user(`exec 2>&1; ${script}`)
  t.comment(stdout)
  t.equal(code, 0)
  return stdout
}

const build = 'docker build --quiet --build-arg=http_proxy'

/** Runs `npm test` in a container of `image`, which gets the clone's files and the user's settings for downloads. */
const testIn = (image: string, options: string): string => `
  authorities=$(npm config get cafile)
  [ -f "$authorities" ] || authorities=/etc/ssl/certs/ca-certificates.crt
  tar --create . | docker run --rm --init --interactive ${options} \\
    --env=http_proxy --env=https_proxy --env=npm_config_registry="$(npm config get registry)" \\
    --volume="$authorities:/run/authorities.pem:ro" --env=NODE_EXTRA_CA_CERTS=/run/authorities.pem \\
    ${image} sh -ec 'mkdir -p ~/jangada; cd ~/jangada; tar --extract --no-same-owner; npm test'`

await t.test('a user with only git and Node is told which tests were left out', async (t) => {
  const dockerfile = `FROM node:26-bookworm-slim
    RUN apt-get update && apt-get install --yes --no-install-recommends git
    RUN useradd --create-home contributor`
  await sh(t, `echo '${dockerfile}' | ${build} --tag=plain -`)
  const output = await sh(t, testIn('plain', '--user=contributor'))
  t.match(output, /^left out: .*need root/m)
  t.notMatch(output, /warning/i)
})

await t.test('in the development container, the tests that need root run too', async (t) => {
  await sh(t, `${build} --tag=development --file=.devcontainer/Dockerfile scripts/lib`)
  const options = '--privileged --cgroupns=private --volume=/root/jangada'
  const output = await sh(t, testIn('development', options))
  t.match(output, /^ok +racks/m)
  t.notMatch(output, /^left out: .*need (root|the program)/m)
  t.notMatch(output, /warning/i)
})
