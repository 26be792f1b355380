/**
 * The pages of `docs/`, in the order in which a newcomer needs them. `jangada docs` and the site under `/docs` list them
 * from here, and a test compares `docs/README.md` with this list.
 */

interface Page {
  /** The name of the file, without `.md`. */
  readonly name: string
  /** A short title for the site's menu. */
  readonly label: string
  readonly subject: string
}

const page = (name: string, label: string, subject: string): Page => ({ name, label, subject })

export const documentationSections: Readonly<Record<string, readonly Page[]>> = {
  Start: [
    page('getting-started', 'Getting started', 'Start a cluster, run containers, cut the power'),
  ],
  'Run containers': [
    page('compose', 'Compose files', 'Run Compose files'),
    page('services', 'Services', 'How updates, restarts, rollbacks and stops work'),
    page('jobs', 'Jobs', 'Run containers to completion, once or for each row of a table'),
    page('schedules', 'Schedules', 'Start jobs at the times of cron expressions'),
    page('placement', 'Placement', 'Where units run'),
    page('autoscaling', 'Autoscaling', 'Let the number of instances follow the load'),
    page('networks', 'Networks', 'Networks and ports across machines'),
    page('host-units', 'Host units', 'Scripts, timers and other units that systemd runs'),
    page('postgresql', 'PostgreSQL', 'PostgreSQL with automatic failover'),
    page('load-testing', 'Load tests', 'Test a web application with real browsers'),
    page('fleet', 'Coming from fleet', 'Differences from fleet'),
  ],
  'Run the cluster': [
    page('boot', 'Blank machines', 'Boot machines over the network'),
    page('power', 'Power', 'Switch machines off, and wake them when units wait'),
    page('security', 'Security', 'Tokens, users and certificates'),
    page('operations', 'Operations', 'Operate a cluster'),
  ],
  'Watch the cluster': [
    page('dashboard', 'Dashboard', 'See the cluster in a browser, and act on it'),
    page('logs', 'Logs', 'Read, follow and forward the output of units'),
    page('metrics', 'Metrics', 'Prometheus, Grafana, and the day of history in the cluster'),
    page('alerts', 'Alerts and events', 'Get notified, and see who did what'),
  ],
  Reference: [
    page('command-line', 'Command line', 'Several clusters, completion in the shell, colour'),
    page('commands', 'Commands', 'Every command, with its options and examples'),
    page('settings', 'Settings', "The cluster's settings, with their defaults"),
    page('errors', 'Error codes', 'What each error means, and what to do'),
    page('units', 'Unit files', 'Unit files: all keys and flags of "docker run"'),
    page('api', 'HTTP API', 'The HTTP API and its OpenAPI document'),
    page('kv', 'Keys and values', 'Keys and values for programs'),
    page('etcd', "etcd's APIs", "Use etcd's clients"),
    page('glossary', 'Glossary', 'Terms, and their names in other systems'),
    page('known-limits', 'Known limits', 'What to know before you choose or design a cluster'),
    page('open-bugs', 'Open bugs', 'Defects that are not fixed yet'),
  ],
  'The project': [
    page('releases', 'Releases', 'Make, verify and reproduce a release'),
    page('scenarios', 'Tested failures', 'The failures that tests cause in whole clusters'),
  ],
}

/** The subject of each page, by its name. */
export const documentationPages: Readonly<Record<string, string>> = Object.fromEntries(
  Object.values(documentationSections).flatMap((pages) =>
    pages.map(({ name, subject }) => [name, subject]),
  ),
)
