/** Writes each key of `[Container]` in each syntactic form. */

export const image = 'localhost/probe:1'

/** Two valid values for each key that both Quadlet and Jangada support. `%p` may replace the word `web`. */
export const samples: Readonly<Record<string, readonly [string, string]>> = {
  Image: ['localhost/probe:web', image],
  Exec: ['web', 'two'],
  Entrypoint: ['/bin/web', '/bin/check'],
  PodmanArgs: ['--env=FLAG=web', '--oom-score-adj=100'],
  User: ['web', '1002'],
  Group: ['web', '1003'],
  AddCapability: ['NET_ADMIN', 'cap_sys_time'],
  AddDevice: ['/dev/null:/dev/web', '/dev/zero:/dev/two:r'],
  AddHost: ['web:10.0.0.1', 'two:10.0.0.2'],
  AppArmor: ['web', 'unconfined'],
  ContainerName: ['web-name', 'two-name'],
  DNS: ['10.0.0.53', '10.0.0.54'],
  DNSOption: ['ndots:2', 'rotate'],
  DNSSearch: ['web.example', 'two.example'],
  DropCapability: ['CHOWN', 'cap_kill'],
  Environment: ['A=web', 'B=two'],
  EnvironmentFile: ['/srv/probe/web.env', '/srv/probe/two.env'],
  ExposeHostPort: ['81', '82-83/udp'],
  GroupAdd: ['web', '1005'],
  HealthCmd: ['check-web', 'check-two'],
  HealthInterval: ['200ms', '300ms'],
  HealthRetries: ['14', '15'],
  HealthStartPeriod: ['6s', '7s'],
  HealthTimeout: ['18s', '19s'],
  HostName: ['web-host', 'two-host'],
  IP: ['10.9.1.207', '10.9.1.208'],
  IP6: ['fd00::7', 'fd00::8'],
  Label: ['one=web', 'two=2'],
  LogDriver: ['json-file', 'json-file'],
  LogOpt: ['max-size=2m', 'max-size=1m'],
  Memory: ['64m', '96m'],
  Mount: ['type=volume,source=web-mount,target=/m1', 'type=bind,src=/srv/probe,dst=/m2,ro'],
  Network: ['web', 'two'],
  NetworkAlias: ['web-alias', 'two-alias'],
  NoNewPrivileges: ['true', 'no'],
  PidsLimit: ['200', '300'],
  PublishPort: ['8081:81', '127.0.0.1:8082:82/udp'],
  Pull: ['never', 'missing'],
  ReadOnly: ['yes', '0'],
  RunInit: ['on', 'False'],
  SeccompProfile: ['/srv/probe/web.json', 'unconfined'],
  Secret: ['web', 'two,type=env,target=TWO'],
  SecurityLabelDisable: ['TRUE', 'off'],
  SecurityLabelFileType: ['web_t', 'usr_t'],
  SecurityLabelLevel: ['s0:c1,c2', 's0:c3'],
  SecurityLabelType: ['web_t', 'spc_t'],
  ShmSize: ['8m', '16m'],
  StopSignal: ['SIGINT', 'SIGUSR1'],
  StopTimeout: ['20', '21'],
  Sysctl: ['net.core.somaxconn=1001', 'kernel.msgmax=9000'],
  Tmpfs: ['/t/web', '/t/two:size=1m,noexec,mode=700'],
  Ulimit: ['nofile=1001:1002', 'core=5'],
  UserNS: ['host', 'host'],
  Volume: ['web-volume:/v1', '/srv/probe:/v2:ro'],
  WorkingDir: ['/home/web', '/var'],
}

/** The lines that a key needs beside it. */
const needs: Readonly<Record<string, string>> = {
  Group: 'User=1001',
  IP: 'Network=web',
  IP6: 'Network=web',
  NetworkAlias: 'Network=web',
}

/** Each form makes the values of a key's lines from its two samples. */
export const forms: Readonly<Record<string, (one: string, two: string) => readonly string[]>> = {
  plain: (one) => [one],
  quoted: (one) => [`"${one}"`],
  'single quotes': (one) => [`'${one}'`],
  'inner quotes': (one) => [`${one.slice(0, -1)}"${one.slice(-1)}"`],
  'several words': (one, two) => [`${one} ${two}`],
  repeated: (one, two) => [one, two],
  empty: (one) => [one, ''],
  'empty quotes': (one) => [one, '""'],
  reset: (one, two) => [one, '', two],
  escape: (one) => [`${one.slice(0, -1)}\\x${one.charCodeAt(one.length - 1).toString(16)}`],
  specifier: (one) => [one.replace('web', '%p')],
  variable: (one) => [one.replace('web', '${WORD}')],
  continued: (one) => [`${one.slice(0, 1)}\\ \n# a comment\n\t${one.slice(1)}`],
}

/** A whole file. The name of its unit must begin with `web@`. */
export const fileOf = (lines: string): string =>
  `[Service]\nEnvironment=WORD=web\n[Container]\nImage=${image}\n${lines}\n`

export interface Case {
  readonly key: string
  readonly form: string
  readonly lines: string
  /** The whole file. */
  readonly text: string
}

export const cases: readonly Case[] = Object.entries(samples).flatMap(([key, [one, two]]) =>
  Object.entries(forms).map(([form, write]) => {
    const lines = write(one, two)
      .map((value) => `${key}=${value}`)
      .join('\n')
    return { key, form, lines, text: fileOf(`${needs[key] ?? ''}\n${lines}`) }
  }),
)
