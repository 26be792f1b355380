import t from 'tap'
import { findCloudConfigFaults } from '../../../src/core/netboot/profiles/cloud-config.ts'

t.test('the keys that netbooted machines support are accepted', (t) => {
  const text = `#cloud-config
ssh_authorized_keys:
  - ssh-ed25519 AAAAC3Nza ada@example.com
users:
  - name: ada
    groups: [docker]
    shell: /bin/bash
    no_create_home: no
    ssh_authorized_keys: [ssh-ed25519 AAAAC3Nza ada@example.com]
write_files:
  - path: /etc/docker/certs.d/registry:5000/ca.crt
    permissions: '0644'
    content: |
      -----BEGIN CERTIFICATE-----
runcmd:
  - sysctl -w vm.max_map_count=262144
  - [mkdir, -p, /data]
hostname: n7
fqdn: n7.example.com
timezone: Europe/Berlin
ntp: {servers: [ntp.example.com]}
`
  t.same(findCloudConfigFaults(text), [])
  t.end()
})

t.test('everything that would have no effect is refused with its line and the reason', (t) => {
  const text = `#cloud-config
packages: [htop]
runcdm: [date]
users:
  - name: Ada
    sudo: ALL=(ALL) NOPASSWD:ALL
  - default
write_files:
  - path: etc/motd
    permissions: 0644
    source: {uri: 'http://example.com'}
mounts: /data
`
  t.match(findCloudConfigFaults(text), [
    /^line 2: packages is not supported: the system has no package manager/,
    /^line 3: runcdm is not supported: did you mean runcmd\?$/,
    /^line 5: name must be up to 32 lower-case/,
    /^line 6: sudo is not supported: the system has no sudo/,
    /^line 7: users must be a list of users/,
    /^line 9: path must be a path that begins with "\/"/,
    /^line 10: permissions must be a text in quotes/,
    /^line 11: source is not supported$/,
    /^line 12: mounts is not supported: use runcmd/,
  ])
  t.end()
})

t.test('text that is not a cloud-config is refused', (t) => {
  const faultOf = (text: string): string | undefined => findCloudConfigFaults(text)[0]
  t.match(faultOf('runcmd: [date]\n'), /^line 1: the first line must be "#cloud-config"/)
  t.match(faultOf('#!/bin/sh\ndate\n'), /^line 1: /)
  t.match(faultOf('#cloud-config\n- date\n'), /^line 2: expected keys/)
  t.match(faultOf('#cloud-config\n'), /^line 2: expected keys/)
  t.match(faultOf('#cloud-config\nruncmd: [date\n'), /^line [23]: /)
  t.match(faultOf('#cloud-config\nhostname: a\nhostname: b\n'), /^line 3: .*unique/)
  t.end()
})

t.test('aliases that cannot be resolved are refused', (t) => {
  const faultsOf = (text: string): string =>
    findCloudConfigFaults(`#cloud-config\n${text}\n`).join()
  t.equal(faultsOf('hostname: &name n7\nfqdn: *name'), '')
  t.match(faultsOf('runcmd:\n  - [chmod, +x, *.sh]'), /^line 3: \*\.sh is .* in quotes$/)
  t.match(faultsOf('fqdn: *name\nhostname: &name n7'), /^line 2: \*name is /)
  t.match(faultsOf('ntp:\n  <<: 3'), /^cannot resolve the aliases: Merge sources/)
  t.match(faultsOf(`runcmd: [&a date${', *a'.repeat(200)}]`), /^cannot resolve the aliases: /)
  t.end()
})
