/**
 * The pages of `docs/`, grouped by what the reader wants to do. `jangada docs` and the site under `/docs` list them
 * from here, and a test compares `docs/README.md` with this list.
 */

interface Page {
  /** The name of the file, without its folder and `.md`. No two pages have the same name. */
  readonly name: string
  /** A short title for the site's menu. */
  readonly label: string
  readonly subject: string
}

const page = (name: string, label: string, subject: string): Page => ({ name, label, subject })

export const documentationSections: Readonly<Record<string, readonly Page[]>> = {
  Tutorial: [
    page('getting-started', 'Getting started', 'Deploy an application, update it, cut the power'),
    page('first-boot', 'A blank machine', 'Boot a machine that has no operating system'),
    page('first-units', 'Unit files', 'Run containers without Compose'),
  ],
  'How-to guides': [
    page('install', 'Install', 'Install on servers, on a laptop and in CI'),
    page('compose', 'Deploy an application', 'Run a Compose file, on one machine or spread'),
    page(
      'production',
      'A web application in production',
      'One address, HTTPS, and updates that fail no request',
    ),
    page('updates', 'Update and roll back', 'Rolling updates, canaries, new images, rollbacks'),
    page('staging', 'Staging', 'Run a second copy beside production'),
    page('github-actions', 'Deploy from GitHub Actions', 'A workflow with a token for one project'),
    page(
      'database-password',
      "Change a database's password",
      'An order of steps that fails no request',
    ),
    page('secrets', 'Secrets and registries', 'Give passwords to containers; pull private images'),
    page('certificates', 'Certificates', 'HTTPS for host names, from ACME or uploaded'),
    page('volumes', 'Keep data', 'Volumes, host paths and data disks'),
    page('networks', 'Connect containers', 'Names and ports across machines; close a port'),
    page('addresses', 'Floating addresses', 'One address that always leads to a healthy machine'),
    page('host-names', 'Host names', "Serve a service over HTTPS, through the cluster's proxy"),
    page('jobs', 'Run jobs', 'Run containers to completion, once or for each row of a table'),
    page('schedules', 'Schedule jobs', 'Start jobs at the times of cron expressions'),
    page('autoscaling', 'Scale with the load', 'Let the number of instances follow a metric'),
    page('host-units', 'Run scripts and timers', "Host units, which the machine's systemd runs"),
    page('postgresql', 'Run PostgreSQL', 'Two servers with automatic failover'),
    page('load-testing', 'Run a load test', 'Test a web application with real browsers'),
    page('fleet', 'Move from fleet', 'The steps, and all differences'),
    page(
      'machines',
      'Add and remove machines',
      'Join, remove and readdress machines; choose the voters',
    ),
    page('access', 'Give and revoke access', 'Tokens for people and programs, and a new CA'),
    page('what-if', 'Predict a failure', 'See what the loss of a machine or a rack would cost'),
    page('maintenance', 'Maintain a machine', 'Drain it, reboot it, free its disk'),
    page('upgrade', 'Upgrade', 'Replace the binary or the system image of all machines'),
    page('backup', 'Back up and restore', 'Keep volumes, secrets and services outside the cluster'),
    page('snapshots', 'Snapshots', 'Save the store to a file, and make a cluster from it'),
    page('recovery', 'Recover a lost quorum', 'Continue after most voters are gone'),
    page('power', 'Switch machines off', 'Save power, and wake machines when units wait'),
    page('bmc', 'Power by BMC', 'Start a rack with one command, and cycle machines that hang'),
    page('boot', 'Boot blank machines', 'Set up network boot, and admit machines'),
    page(
      'boot-addresses',
      'Configure boot networks',
      'DHCP, other DHCP servers, relays, bonds and VLANs',
    ),
    page('boot-profiles', 'Customize blank machines', 'Profiles, cloud-config and system images'),
    page(
      'system-image',
      'Keep the system image current',
      'Security updates, newer kernels and firmware',
    ),
    page('arm64', 'Add arm64 machines', 'Boot and run two architectures in one cluster'),
    page('boot-disks', 'Use disks', 'Let netbooted machines keep their state, vote and boot alone'),
    page('boot-problems', 'Troubleshoot a boot', 'Find out why a machine does not join'),
    page(
      'troubleshooting',
      'Troubleshoot a container',
      'Find out why it does not run; open a shell in it',
    ),
    page('doctor', 'Check the machines', 'Find and fix problems, and report a bug'),
    page('dashboard', 'Dashboard', 'See the cluster in a browser, and act on it'),
    page('logs', 'Logs', 'Read, follow and forward the output of units'),
    page('alerts', 'Alerts and events', 'Get notified, and see who did what'),
    page('audit', 'See who changed what', 'Read the audit log'),
  ],
  Reference: [
    page('command-line', 'Command line', 'Several clusters, completion in the shell, colour'),
    page('commands', 'Commands', 'Every command, with its options and examples'),
    page('settings', 'Settings', "The cluster's settings, with their defaults"),
    page('errors', 'Error codes', 'What each error means, and what to do'),
    page(
      'compose-files',
      'Compose files',
      "What Compose's keys, commands and flags mean in a cluster",
    ),
    page('units', 'Unit files', 'Unit files: all keys and flags of "docker run"'),
    page('conditions', 'Conditions', 'The problems that a machine reports'),
    page('files-and-ports', 'Files and ports', 'The state directory, the ports, and their limits'),
    page('volume-pool', 'The pool', 'Where volumes with copies are stored'),
    page('metrics', 'Metrics', 'Prometheus, Grafana, and the day of history in the cluster'),
    page('api', 'HTTP API', 'The HTTP API and its OpenAPI document'),
    page('kv', 'Keys and values', 'Keys and values for programs'),
    page('etcd', "etcd's APIs", "Use etcd's clients"),
    page('glossary', 'Glossary', 'Terms, and their names in other systems'),
    page('known-limits', 'Known limits', 'What to know before you choose or design a cluster'),
    page('open-bugs', 'Open bugs', 'Defects that are not fixed yet'),
  ],
  Explanation: [
    page('services', 'Services', 'How updates, restarts, rollbacks and stops work'),
    page('placement', 'Placement', 'Where units run, and when they move'),
    page('failures', 'Failures', 'What the cluster does when a part fails'),
    page(
      'job-guarantees',
      'Guarantees of jobs',
      'What happens to rows and results when machines fail',
    ),
    page(
      'boot-process',
      'How network boot works',
      'From power-on to the first unit, and whom a machine trusts',
    ),
    page('security', 'Security', 'What an attacker gets, and what is not protected'),
    page('scenarios', 'Tested failures', 'The failures that tests cause in whole clusters'),
    page('sizing', 'Sizing', 'What voters need, and how large a cluster can be'),
    page('benchmarks', 'Benchmarks', 'Speed and size, beside other programs'),
    page('releases', 'Releases', 'Make, verify and reproduce a release'),
  ],
}

/** The subject of each page, by its name. */
export const documentationPages: Readonly<Record<string, string>> = Object.fromEntries(
  Object.values(documentationSections).flatMap((pages) =>
    pages.map(({ name, subject }) => [name, subject]),
  ),
)

/** The folder in `docs/` of each section. */
export const sectionFolders: Readonly<Record<string, string>> = {
  Tutorial: 'tutorial',
  'How-to guides': 'how-to',
  Reference: 'reference',
  Explanation: 'explanation',
}

function fileOf(section: string, name: string): string {
  // Contributors write to this list, so it stands beside the decisions.
  if (name === 'open-bugs') return 'docs/open-bugs.md'
  return `docs/${sectionFolders[section]}/${name}.md`
}

/** The path in the repository of each page, by its name: `docs/reference/units.md`. */
export const documentationFiles: ReadonlyMap<string, string> = new Map(
  Object.entries(documentationSections).flatMap(([section, pages]) =>
    pages.map(({ name }) => [name, fileOf(section, name)] as const),
  ),
)
