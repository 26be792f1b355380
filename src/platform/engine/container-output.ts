/**
 * Limits the output that Docker keeps of each container. Docker's default has no limit, and a container that
 * runs for weeks fills the disk (moby/moby#31942, hashicorp/nomad#5782). The limit below applies where
 * neither the unit nor the engine's settings configure logging.
 */
import type { EngineSettings } from './settings.ts'

/** 100 MB per container, which holds days of output from an ordinary service. */
export const outputLimit = {
  Type: 'json-file',
  Config: { 'max-size': '50m', 'max-file': '2' },
} as const

/** True when `daemon.json` or the command line of `dockerd` configures logging. */
export function configuresLogging({ daemonArguments, daemonJson }: EngineSettings): boolean {
  return (
    daemonArguments.some((word) => /^--log-(driver|opt)/.test(word)) ||
    /"log-(driver|opts)"/.test(daemonJson)
  )
}
