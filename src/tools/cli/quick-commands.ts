/**
 * The commands that people type most. Each loads alone, because loading all commands takes longer than its request. In
 * the binary, they have a bundle of their own (`scripts/lib/entry.cjs`). `daemon` loads alone because a node would keep
 * the other commands in memory.
 */
import type { CommandModule } from 'yargs'

export const quickCommands = new Map<string | undefined, () => Promise<CommandModule>>([
  ['ps', async () => (await import('./units/ps.ts')).ps],
  ['status', async () => (await import('./cluster/status.ts')).status],
  ['logs', async () => (await import('./units/logs.ts')).logs],
  ['daemon', async () => (await import('./cluster/daemon.ts')).daemon],
])
