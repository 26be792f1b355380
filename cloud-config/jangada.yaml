#cloud-config
# Adds a machine that runs Debian 12 to a cluster. Replace these four values:
#
#   BINARY_URL     the URL of the jangada binary on your web server
#   BINARY_SHA256  the SHA-256 of the binary. It is checked, so the URL may use plain HTTP
#   NODE           the address of any machine of the cluster
#   TOKEN          a join token from `jangada token add`. It is secret, works once and expires soon
packages:
  - ca-certificates
  - curl
  - docker.io
  - conntrack
  - iproute2
  - libatomic1
  - nftables
  - wireguard-tools
write_files:
  # In memory, and not an argument of `join`: every user of the machine can see arguments.
  - path: /run/jangada-join-token
    permissions: '0600'
    content: TOKEN
  - path: /etc/docker/daemon.json
    permissions: '0644'
    content: |
      { "live-restore": true, "builder": { "gc": { "enabled": true } } }
  - path: /etc/systemd/system/jangada.service
    permissions: '0644'
    content: |
      # Runs the Jangada node, on Debian hosts with Docker and in the system image.
      # Options for one host go into /etc/default/jangada: JANGADA_OPTIONS="--link eth0".
      [Unit]
      Description=Jangada
      Wants=network.target jangada-shutdown.service
      After=network.target
      # Not after docker.service: the node sends heartbeats before the engine runs, so that the machine counts as
      # ready early.
      StartLimitIntervalSec=0

      [Service]
      EnvironmentFile=-/etc/default/jangada
      ExecStart=/usr/local/bin/jangada daemon --state-dir /var/lib/jangada $JANGADA_OPTIONS
      StateDirectory=jangada
      StateDirectoryMode=0700
      RuntimeDirectory=jangada
      # The fencer listens in this directory while the node restarts.
      RuntimeDirectoryPreserve=yes
      # systemd keeps the socket of the overlay's name server open while the node restarts, so that queries wait.
      FileDescriptorStoreMax=1
      NotifyAccess=main
      Restart=always
      # After as little as 2 s without an acknowledged heartbeat, the fencer stops units with Fencing=stop. So a node that
      # crashed must restart fast.
      RestartSec=200ms
      # The node exits within one second after SIGTERM. The cluster waits 15 s for it to start again.
      TimeoutStopSec=5
      # Stops only the node. The containers keep running, and so does the fencer: it stops units with
      # Fencing=stop if the node does not start again.
      KillMode=process
      LimitNOFILE=1048576
      OOMScoreAdjust=-900
      # Heartbeats must get through when containers take all of the processor.
      CPUWeight=1000
      # A leak in the node must not push containers out of memory. V8 limits its heap by itself: to half of the
      # machine's memory, and to 4 GB. It computes both from this limit, so below 15G it would allow a healthy
      # node only 2 GB.
      MemoryMax=16G

      # Hardening. The node runs as root and controls the container engine, so an attacker who controls the node
      # controls the machine. These settings limit what a bug can do by accident.
      NoNewPrivileges=yes
      ProtectSystem=full
      PrivateDevices=yes
      PrivateMounts=yes
      ProtectKernelModules=yes
      ProtectKernelLogs=yes
      ProtectKernelTunables=yes
      # The node reserves the published ports of units, so that the kernel does not use them for other connections.
      ReadWritePaths=-/proc/sys/net/ipv4/ip_local_reserved_ports
      # The node restores forwarding, and sets route_localnet and rp_filter on the devices of the overlay network.
      ReadWritePaths=-/proc/sys/net/ipv4/conf
      # "jangada cluster upgrade" replaces the binary.
      ReadWritePaths=-/usr/local/bin
      LockPersonality=yes
      RestrictNamespaces=yes
      RestrictRealtime=yes
      RestrictSUIDSGID=yes
      UMask=0077
      # Netlink is for the list of network interfaces, for iptables, and for the overlay network.
      # Packet sockets announce floating addresses with ARP.
      RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK AF_PACKET
      # The second group is for a machine that joins with a clock that is far off: the node sets it.
      SystemCallFilter=@system-service @clock
      SystemCallErrorNumber=EPERM
      SystemCallArchitectures=native
      # CHOWN: files with secrets belong to the users of containers.
      # DAC_OVERRIDE: env files and disks with other owners. KILL: the fencer. NET_BIND_SERVICE: DHCP and TFTP.
      # NET_ADMIN, NET_RAW: the firewall, the overlay network and ARP. SYS_NICE: the node runs before
      # containers. SYS_PTRACE: the mounts and devices of process 1. SYS_TIME: the clock.
      CapabilityBoundingSet=CAP_CHOWN CAP_DAC_OVERRIDE CAP_KILL CAP_NET_BIND_SERVICE CAP_NET_ADMIN CAP_NET_RAW
      CapabilityBoundingSet=CAP_SYS_NICE CAP_SYS_PTRACE CAP_SYS_TIME
      # These settings are left off, because the node would not work:
      # - MemoryDenyWriteExecute: V8 compiles JavaScript to machine code in memory.
      # - ProtectControlGroups: the fencer kills containers through their cgroups.
      # - ProtectSystem=strict, ProtectHome: the node tests whether the engine's disk is writable, wherever it is.
      # - PrivateTmp: env files of units may be in /tmp.
      # - ProtectClock: see SystemCallFilter.
      # - ProtectHostname: the node would not see a new host name. It cannot set one: CAP_SYS_ADMIN is missing.
      # - ProtectProc, ProcSubset: the fencer finds the processes of containers in /proc.
      # - User, PrivateUsers, PrivateNetwork, IPAddressDeny: the engine's socket needs root, and all machines of
      #   the cluster connect to the node.

      [Install]
      WantedBy=multi-user.target
  - path: /etc/systemd/system/jangada-shutdown.service
    permissions: '0644'
    content: |
      # Stops Jangada's units when the machine shuts down. With live-restore, Docker leaves its containers running,
      # and systemd would end them without their stop signals and grace periods.
      #
      # jangada.service starts this service, which then does nothing until it is stopped. systemd stops it before the
      # node, the engine and the network. The node cannot have that order itself, because it starts before the engine.
      #
      # The node then sends the last round of its volumes. For that, systemd-run needs the system bus.
      [Unit]
      Description=Jangada's units at shutdown
      After=jangada.service docker.service containerd.service network.target remote-fs.target
      After=dbus.service dbus.socket
      RefuseManualStop=yes
      IgnoreOnIsolate=yes

      [Service]
      Type=oneshot
      RemainAfterExit=yes
      # On SIGUSR2, the node stops its units as "jangada stop" does, and exits. It waits at most ten minutes for
      # the units, and two for the last round.
      ExecStop=-/bin/sh -c 'pid=$$(systemctl show --value --property MainPID jangada.service); \
        test $$pid = 0 || { kill -USR2 $$pid && tail --pid $$pid --sleep-interval 0.1 --follow /dev/null; }'
      # Containers are left if no node ran, or if it had not reached the cluster since its start.
      ExecStop=-/bin/sh -c 'systemctl --quiet is-active docker.service || exit 0; \
        docker ps --filter label=jangada.kind=unit --format "{{.ID}} {{.Label \\"jangada.stop-grace-ms\\"}}" | { \
          while read id ms; do test $$ms = infinity && ms=600000; docker stop -t $$(( ($${ms%%.*} + 999) / 1000 )) $$id & done; \
          wait; }'
      TimeoutStopSec=13min
runcmd:
  - [curl, -fsS, -o, /usr/local/bin/jangada.new, 'BINARY_URL']
  # One command, so that a binary with another SHA-256 is never installed.
  - - sh
    - -c
    - >-
      cd /usr/local/bin && echo 'BINARY_SHA256  jangada.new' | sha256sum -c &&
      chmod 0755 jangada.new && mv jangada.new jangada
  - [systemctl, restart, docker]
  - - /usr/local/bin/jangada
    - join
    - 'NODE'
    - --token-file=/run/jangada-join-token
    - --state-dir=/var/lib/jangada
