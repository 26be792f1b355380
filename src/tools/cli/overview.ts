/** The text of `jangada --help`. It groups the commands by task, whereas yargs would print one long list. */
export const overview = `Usage: jangada COMMAND [OPTIONS]

Every day
  compose      Deploy and manage the application of a Compose file
  ps           List services, their health and their addresses
  hosts        List host names, their state and their certificates
  status       Show the state of the cluster, or of units
  logs         Print the output of containers
  exec         Run a command in a container
  why          Explain where a unit runs, or why it does not
  run          Run a container once, on any machine

Unit files, as with fleetctl
  start, stop, restart, submit, load, unload, destroy, cat

Applications: jangada NOUN VERB
  service      ls, history, rollback, pull, autoscale
  unit         ls, files, verify, plan, rebalance
  job          ls, show, start, wait, stop, results, rm, schedule, ...
  volume       ls, move, export, import, failover, cancel, forget
  backup       add, ls, run, verify, restore, cancel, rm
  address      ls, add, rm: addresses that move between machines
  secret       ls, set, allow, rm, registry, certificate
  alert        ls, silence, receiver

Machines and the cluster
  init, join   Create a cluster on this machine, or join one
  doctor       Check the machines, and say how to fix each problem
  daemon       Run the node of this machine; jangada.service does this
  machine      ls, show, top, what-if, label, admit, drain, reboot, rm, ...
  boot         ls, image, profile, subnet, lease: for blank machines
  token        ls, add, rm
  cluster      settings, set, events, upgrade, quorum, snapshot, audit, ...
  kv           ls, get, set, rm, watch, ...: the keys of the store

This computer
  context      ls, show, add, use, rm: which cluster commands go to
  completion   Set up the Tab key
  docs         Print the documentation

A plural lists: "jangada machines" is "jangada machine ls".
"jangada COMMAND --help" explains a command. Commands ask the node on this
machine, or that of a context or --endpoint. Every command has --json.
Exit codes: 0 success, 1 failure, 2 wrong usage, 3 no machine, 130 interrupted.
`
