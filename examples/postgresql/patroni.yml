# The settings that all servers share. The unit file adds names, addresses and passwords as variables.
scope: main

restapi:
  listen: 0.0.0.0:8008
  authentication:
    username: patroni

# Patroni reads this section once, when it creates the database. Later, use "patronictl edit-config".
bootstrap:
  dcs:
    # The standby takes over when the primary has not renewed its key for `ttl` seconds. 20 is the minimum.
    ttl: 20
    loop_wait: 2
    retry_timeout: 8
    # A commit returns only when the standby has it, and only such a standby may take over.
    synchronous_mode: true
    postgresql:
      # A former primary discards the changes that it never committed, and becomes the standby.
      use_pg_rewind: true
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - data-checksums

postgresql:
  listen: 0.0.0.0:5432
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /data/15
  use_unix_socket: true
  parameters:
    unix_socket_directories: /run/postgresql
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
  pg_hba:
    - local all all peer
    - host replication replicator all scram-sha-256
    - host all all all scram-sha-256

watchdog:
  mode: 'off'
