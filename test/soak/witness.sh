# witness.sh HISTORY_FILE: commits four times a second to the PostgreSQL on this machine, if there is one, and records each
# commit. It needs neither the node, the engine nor the network, so it also sees a server that the cluster has given up.
while sleep 0.5; do
  pid=$(pgrep --oldest --exact postgres) || continue
  nsenter --target "$pid" --mount --pid /usr/lib/postgresql/17/bin/psql -qAt -U postgres >>"$1" 2>/dev/null <<SQL
CREATE TABLE IF NOT EXISTS witness ();
INSERT INTO witness DEFAULT VALUES RETURNING json_build_object(
  'atMs', round(extract(epoch FROM clock_timestamp()) * 1000),
  'kind', 'commit',
  'server', '$(hostname)@' || to_char(pg_postmaster_start_time(), 'HH24:MI:SS.MS')
) \watch 0.25
SQL
done
