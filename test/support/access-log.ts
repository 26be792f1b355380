/** Entries of the access log, as Traefik writes them. */
import { routerNameOf } from '../../src/core/proxy/names.ts'

/** With its newline. */
export function entry(owner: string, host: string, path: string, changes: object = {}): string {
  const fields = {
    ClientHost: '192.0.2.7',
    DownstreamStatus: 200,
    Duration: 6_550_971,
    RequestHost: host,
    RequestMethod: 'GET',
    RequestPath: path,
    RouterName: `${routerNameOf({ owner, host, path: '/' })}@file`,
    ServiceURL: `http://10.1.0.5:80#${owner}-web%401.service/3f2a9c1b7d4e`,
    StartUTC: '2026-05-01T12:00:03.1830174Z',
    ...changes,
  }
  return `${JSON.stringify(fields)}\n`
}
