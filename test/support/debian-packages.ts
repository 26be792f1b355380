/** Unpacks Debian packages without installing them, because installing would start a service or change the network. */
import { mkdirSync, readdirSync } from 'node:fs'
import { execFileSync } from 'node:child_process'

/** Downloads packages and unpacks them into `directory`, which is created. */
export function unpackPackages(names: readonly string[], directory: string): void {
  mkdirSync(directory, { recursive: true })
  const run = (program: string, args: readonly string[]) =>
    execFileSync(program, args, { cwd: directory, stdio: ['ignore', 'ignore', 'inherit'] })
  run('apt-get', ['download', '-q', '-o', 'APT::Sandbox::User=root', ...names])
  for (const name of readdirSync(directory).filter((file) => file.endsWith('.deb'))) {
    run('dpkg-deb', ['-x', name, '.'])
  }
}
