#!/.probe/sh
# Every program of the stub image. As a container's main process, it writes what it can see to /dev/shm/report.
# As a health check, it prints its arguments. It never runs them.
variables=$(/.probe/tr '\0\n' '\n ' </proc/$$/environ)
PATH=/.probe
if [ $$ != 1 ] && [ $PPID != 1 ]; then
  printf '<%s>' "$0" "$@"
  exit
fi
each() { sed "s|^|$1 |"; }
{
  echo "arguments $(printf '<%s>' "$0" "$@")"
  echo "$variables" | each variable
  echo "user $(id -u):$(id -g)"
  echo "groups $(id -G | tr ' ' '\n' | sort -un | xargs)"
  echo "hostname $(hostname)"
  echo "directory $(pwd)"
  echo "pid $([ $$ = 1 ] && echo 1 || echo child)"
  echo "oom-score $(cat /proc/$$/oom_score_adj)"
  tr -s ' ' </proc/$$/limits | each limit
  grep -E '^(Cap(Eff|Bnd|Amb)|NoNewPrivs|Seccomp|Umask):' /proc/$$/status | each status
  (cd /sys/fs/cgroup && grep -s '' memory.max memory/memory.limit_in_bytes pids.max pids/pids.max) | each cgroup
  (cd /proc/sys && grep -s '' net/core/somaxconn kernel/msgmax net/ipv4/ip_forward) | each sysctl
  stat -c '%n %t:%T' /dev/web /dev/two /dev/net/tun | each device
  ip -o -4 address | awk '{ print "address", $4 }'
  awk '!/^#/ { for (at = 2; at <= NF; at++) print "host", $at, $1 }' /etc/hosts
  awk '!/^#/ { for (at = 2; at <= NF; at++) print "resolver", $1, $at }' /etc/resolv.conf
  grep -vE '^\S+ /(proc|sys|dev[ /]|etc/(hosts|hostname|resolv.conf) )' /proc/mounts | while read -r _ path type options _; do
    [ "$type" = tmpfs ] && [ -d "$path" ] || type=other
    echo "mount $path $type"
    echo "$options" | tr , '\n' | grep -E '^(ro|noexec|nosuid|nodev|size=.*)$' | each "option $path $type"
    echo "owner $path $(stat -c '%u:%g %a' "$path")"
    if [ -d "$path" ]; then ls "$path" | each "file $path"; else head -c 100 "$path" | each "content $path" && echo; fi
  done
  echo "shm $(df -k /dev/shm | awk 'END { print $2 }')"
} >/dev/shm/draft 2>/dev/null
mv /dev/shm/draft /dev/shm/report
trap exit TERM INT USR1
sleep 600 &
wait
