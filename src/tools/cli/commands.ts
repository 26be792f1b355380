/** All commands, in the order of `overview.ts`. */
import type { CommandModule } from 'yargs'
import { alert } from './alerts/alerts.ts'
import { acceptHardware } from './cluster/accept-hardware.ts'
import { audit } from './cluster/audit.ts'
import { ca } from './cluster/ca.ts'
import { events } from './cluster/events.ts'
import { init } from './cluster/init.ts'
import { join } from './cluster/join.ts'
import { secret } from './cluster/secret.ts'
import { set, settings } from './cluster/settings.ts'
import { status } from './cluster/status.ts'
import { token } from './cluster/token.ts'
import { daemon } from './cluster/daemon.ts'
import { version } from './cluster/version.ts'
import { defineGroup } from './command.ts'
import { completion } from './completion/completion.ts'
import { compose } from './compose/compose.ts'
import { context } from './contexts/context.ts'
import { docs } from './docs.ts'
import { doctor } from './doctor/doctor.ts'
import { image } from './images/image.ts'
import { job } from './jobs/job.ts'
import { run } from './jobs/run.ts'
import { kv } from './kv/kv.ts'
import { admit } from './machines/admit.ts'
import { boots } from './machines/boots.ts'
import { connect } from './machines/connect.ts'
import { reboot } from './upgrade/reboot.ts'
import { drain, undrain } from './machines/drain.ts'
import { whatIf } from './machines/what-if.ts'
import { leave, rm } from './machines/leave.ts'
import { machines, show } from './machines/machines.ts'
import { metadata } from './machines/metadata.ts'
import { power } from './machines/power.ts'
import { profiles } from './machines/profiles.ts'
import { rebalance } from './machines/rebalance.ts'
import { top } from './machines/top.ts'
import { leader } from './members/leader.ts'
import { member } from './members/members.ts'
import { quorum } from './members/quorum.ts'
import { address } from './network/addresses.ts'
import { leases } from './network/leases.ts'
import { subnets } from './network/subnets.ts'
import { backup } from './snapshots/backup.ts'
import { recover } from './snapshots/recover.ts'
import { snapshot } from './snapshots/snapshot.ts'
import { destroy } from './unit-changes/destroy.ts'
import { load } from './unit-changes/load.ts'
import { restart } from './unit-changes/restart.ts'
import { pull } from './unit-changes/pull.ts'
import { rollback } from './unit-changes/rollback.ts'
import { start } from './unit-changes/start.ts'
import { stop } from './unit-changes/stop.ts'
import { submit } from './unit-changes/submit.ts'
import { unload } from './unit-changes/unload.ts'
import { cat } from './units/cat.ts'
import { exec } from './units/exec.ts'
import { history } from './units/history.ts'
import { logs } from './units/logs.ts'
import { plan } from './units/plan.ts'
import { ps, serviceLs } from './units/ps.ts'
import { unitFiles } from './units/unit-files.ts'
import { units } from './units/units.ts'
import { verify } from './units/verify.ts'
import { autoscale } from './autoscale/autoscale.ts'
import { volume } from './volumes/volume.ts'
import { why } from './units/why.ts'
import { upgrade } from './upgrade/upgrade.ts'
import { hosts } from './network/hosts.ts'

const service = defineGroup('service', 'List services, and manage their revisions and their size', [
  serviceLs,
  history,
  rollback,
  pull,
  autoscale,
])

const unit = defineGroup('unit', 'List units, check their files, and plan where they run', [
  units,
  unitFiles,
  verify,
  plan,
  rebalance,
])

const machine = defineGroup('machine', 'List, admit, drain and remove machines', [
  machines,
  show,
  top,
  whatIf,
  metadata,
  admit,
  drain,
  undrain,
  reboot,
  rm,
  power,
  leave,
  connect,
  acceptHardware,
])

const boot = defineGroup('boot', 'Boot blank machines over the network', [
  boots,
  image,
  profiles,
  subnets,
  leases,
])

const cluster = defineGroup('cluster', 'Configure, upgrade and repair the cluster', [
  settings,
  set,
  events,
  audit,
  version,
  upgrade,
  quorum,
  member,
  leader,
  snapshot,
  recover,
  ca,
])

export const commands: readonly CommandModule[] = [
  compose,
  ps,
  hosts,
  status,
  logs,
  exec,
  why,
  run,
  start,
  stop,
  restart,
  submit,
  load,
  unload,
  destroy,
  cat,
  service,
  unit,
  job,
  volume,
  backup,
  address,
  secret,
  alert,
  init,
  join,
  doctor,
  daemon,
  machine,
  boot,
  token,
  cluster,
  kv,
  context,
  completion,
  docs,
]
