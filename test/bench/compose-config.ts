/** Measures `jangada compose config` beside `docker compose config`, in turns, from the start of the process to its end. */
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { binaryFile } from '../../rack/demo/scripts.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'
import { dockerComposePath } from '../support/docker-compose.ts'
import { type Figure, median, singleFigure } from './figures.ts'

export interface ComposeConfigOptions {
  readonly calls: number
  readonly services: number
}

/** A service with the keys that are most common in public files. */
const serviceText = (at: number): string => `
  s${at}:
    <<: *defaults
    image: registry.example/app${at}:\${TAG:-latest}
    command: serve --port 8000 --name s${at}
    environment:
      DATABASE_URL: postgres://app:\${PASSWORD}@db/s${at}
      LOG_LEVEL: \${LOG_LEVEL:-info}
      WORKERS: 4
    ports: ["${8000 + at}:8000"]
    volumes: ["data${at}:/data"]
    networks: [front, back]
    labels: [team=shop, tier=web]
    depends_on: [${at === 0 ? '' : 's0'}]
    healthcheck: {test: [CMD, wget, -q, "http://localhost:8000/"], interval: 10s, retries: 3}`

function projectText(services: number): string {
  const numbers = Array.from({ length: services }, (_, at) => at)
  return `x-defaults: &defaults {restart: unless-stopped, logging: {options: {max-size: 10m}}}
services:${numbers.map(serviceText).join('')}
networks: {front: {}, back: {}}
volumes: {${numbers.map((at) => `data${at}: {}`).join(', ')}}\n`
}

/** The shell measures, because only a parent learns the processor time of a child. */
async function timesOf(directory: string, command: readonly string[]): Promise<[number, number]> {
  const script = `cd "$0"; TIMEFORMAT='%R %U %S'; { time "$@" config >/dev/null 2>&1; } 2>&1`
  const output = await runOrThrow(['bash', '-ec', script, directory, ...command, '-p', 'bench'])
  const [wall = NaN, user = NaN, system = NaN] = output.split(' ').map(Number)
  return [wall * 1000, (user + system) * 1000]
}

export async function benchComposeConfig(options: ComposeConfigOptions): Promise<Figure[]> {
  const programs = [
    { name: 'jangada compose config', command: [binaryFile, 'compose'] },
    { name: 'docker compose config', command: [await dockerComposePath()] },
  ].map((each) => ({ ...each, times: [] as number[][] }))
  await using directory = await mkdtempDisposable(path.join(tmpdir(), 'compose-config-'))
  await writeFile(path.join(directory.path, 'compose.yaml'), projectText(options.services))
  await writeFile(path.join(directory.path, '.env'), 'TAG=1.2\nPASSWORD=secret\n')
  for (let call = 0; call < options.calls; call += 1) {
    for (const { command, times } of programs) times.push(await timesOf(directory.path, command))
  }
  return ['time', 'processor time'].flatMap((kind, at) => {
    const figures = programs.map(({ name, times }) => {
      const samples = times.map((each) => each[at] ?? NaN)
      return { ...singleFigure(`${name}: ${kind}`, 'ms', median(samples)), samples }
    })
    const ratio = figures[0]!.value / figures[1]!.value
    return [...figures, singleFigure(`${kind}: ratio to Docker Compose`, 'x', ratio)]
  })
}
