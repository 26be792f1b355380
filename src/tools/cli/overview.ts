/** The text of `jangada --help`. It groups the commands by task, whereas yargs would print one long list. */
export const overview = `Usage: jangada COMMAND [OPTIONS]

Run units
  start, stop, restart      Start and stop units
  submit, load, unload      Store unit files, and assign units to machines
  destroy, pull, rollback   Delete units, take a newer image, or undo an update
  verify, plan              Check unit files, and preview what a start changes
  exec                      Run a command in the container of a unit
  compose, autoscale        Run Compose files, and scale with the load
  job, run                  Run containers to completion, and collect results

Inspect units
  ps                        List services, their health and their addresses
  units, unit-files, cat    List units and print their files
  status, logs, top         Show the state, output and resource usage of units
  why, history              Explain where units may run; list earlier files
  volumes                   List named volumes and their machines

Manage machines
  machines, metadata        List machines and set their labels
  drain, undrain, leave     Move all units off a machine, or remove the machine
  rebalance                 Move units that fit better on another machine
  connect, accept-hardware  Reconnect a machine with a new address or hardware
  boots, power              Follow machines that boot; switch them on and off

Set up a cluster
  init, up                  Create a cluster and run its node
  token, join, admit        Let machines join
  user, ca                  Manage the certificates of users, and the CA
  image, profiles           Manage system images, and how machines boot them
  subnets, leases           Manage DHCP settings, addresses and reservations
  secret, registry          Manage secrets, and credentials for registries

Operate the cluster
  status, events, alerts    Show the status, recent events and alerts
  audit                     Show who changed what, and who was refused
  settings, upgrade         Change settings, and upgrade all machines
  quorum, members, leader   Show and change the voters and the leader
  snapshot, recover         Save, restore and recover the state
  kv                        Read and write keys of the cluster store

Other
  context, completion       Switch between clusters, and set up the Tab key
  docs, version             Print the documentation, or the versions

"jangada COMMAND --help" explains a command. Commands ask the node on this
machine, or that of a context or --endpoint. Every command has --json.
Exit codes: 0 success, 1 failure, 2 wrong usage, 3 no machine, 130 interrupted.
`
