/** A host of a rack on which Podman and Jangada run the same Quadlet files, with a probe as their image. */
import path from 'node:path'
import type { Rack } from '../../rack/rack.ts'
import { orUndefined, until } from '../../rack/until.ts'
import { image } from './forms.ts'
import { condaPrefix } from '../support/conda.ts'
import { replaceDefaultHostname } from '../support/default-hostname.ts'

const version = '5.8.2'

/** The directory of conda-forge's Podman. */
export async function podmanPrograms(): Promise<string> {
  return condaPrefix(`podman-${version}`, `podman=${version}`)
}

const setUp = `
podman=$0 probe=$1 image=$2
mkdir -p /etc/containers /srv/probe /tmp/image
cp -rn $podman/etc/containers/. $podman/share/containers/. /etc/containers
rm -f /etc/containers/storage.conf /etc/containers/mounts.conf
cat >/etc/containers/containers.conf <<END
[containers]
init_path = "$(command -v docker-init)"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
helper_binaries_dir = ["$podman/bin", "$podman/lib/podman", "$podman/libexec/podman"]
END
cat >/usr/local/bin/podman <<END
#!/bin/sh
export CONTAINERS_CONF=/etc/containers/containers.conf PATH=\\$PATH:$podman/bin
exec $podman/bin/podman --root /var/lib/containerd/podman --storage-driver overlay "\\$@"
END
chmod +x /usr/local/bin/podman

cd /tmp/image
mkdir -p .probe bin etc home/web run/app tmp var/tmp
chmod 1777 tmp var/tmp
cp $(command -v busybox) .probe
for applet in $(busybox --list | grep -vx busybox); do ln -s busybox .probe/$applet; done
for program in sh entry check web; do install $probe bin/$program; done
printf 'root:x:0:0::/root:/bin/sh\\nweb:x:1001:1001::/home/web:/bin/sh\\n' >etc/passwd
printf 'root:x:0:\\nweb:x:1001:\\n' >etc/group
tar -c . | docker import -c 'ENTRYPOINT ["/bin/entry"]' -c 'CMD ["check"]' -c 'ENV PATH=/bin IMAGE_VARIABLE=1' - $image
docker tag $image localhost/probe:web
docker save $image localhost/probe:web | podman load

cd /srv/probe
echo '{ "defaultAction": "SCMP_ACT_ALLOW" }' >web.json
printf '# comment\\n  C=from file \\nA=loses\\nQUOTED="kept"\\nWORD\\n' >web.env
printf 'C=later\\n' >two.env
number=0
for name in web two; do
  number=$((number + 1))
  docker network create --subnet 10.9.$number.0/24 $name
  printf "value of $name" | podman secret create $name -
  printf "value of $name" | jangada secret set $name
done
`

/** A subnet belongs to one engine. So Podman gets 10.8.x.x for each 10.9.x.x, and its reports are translated back. */
const podmanNetworks = 'podman network create --ignore --disable-dns --subnet'

/** Lines such as `variable A=1`. */
export type Report = readonly string[]

/** A file for the unit `web@NAME.service`. */
export interface UnitFile {
  readonly name: string
  readonly text: string
}

/** The fields of `docker inspect` and `podman inspect` that a probe cannot see. */
interface Inspection {
  readonly Id: string
  /** Docker's begins with a slash. */
  readonly Name: string
  readonly State: { Pid: number; Health?: { Log?: { Output: string }[] | null } }
  readonly Config: {
    Labels?: Record<string, string> | null
    StopSignal?: string
    StopTimeout?: number
    ExposedPorts?: object
    Healthcheck?: { Test?: string[]; Interval?: number }
  }
  readonly HostConfig: {
    PortBindings?: Record<string, { HostIp: string; HostPort: string }[]> | null
    LogConfig: { Type: string }
  }
  readonly NetworkSettings: { Networks?: Record<string, { Aliases?: string[] | null }> }
}

export class Host {
  readonly #rack: Rack

  constructor(rack: Rack) {
    this.#rack = rack
  }

  shell(script: string, ...args: string[]): Promise<string> {
    return this.#rack.sh('n1', ['sh', '-ec', script, ...args], { timeoutMs: 300_000 })
  }

  async setUp(podman: string): Promise<void> {
    await this.shell(setUp, podman, path.join(import.meta.dirname, 'probe.sh'), image)
    await this.shell(`${podmanNetworks} 10.8.1.0/24 web; ${podmanNetworks} 10.8.2.0/24 two`)
  }

  /** systemd runs the service that Quadlet has generated. */
  async runWithPodman(name: string, service: string): Promise<Report> {
    const unit = `web@${name}.service`
    const start = `printf %s "$1" >/run/systemd/system/$0
      systemctl start $0 || { journalctl -o cat -u $0 | grep Error >&2; exit 1; }
      podman inspect $(podman ps -q)`
    try {
      // The rack's network has no network-online.target.
      const text = service.replaceAll(/^(?:Wants|After|RequiresMountsFor)=.*\n/gm, '')
      const [container] = JSON.parse(
        await this.shell(start, unit, text.replaceAll('10.9.', '10.8.')),
      )
      const { Id, Config } = container as Inspection
      const check = `podman healthcheck run $0 >&2; podman inspect $0`
      const checked = isQuick(Config) ? JSON.parse(await this.shell(check, Id))[0] : container
      return await this.#report(checked as Inspection)
    } catch (error) {
      return failureOf(error)
    } finally {
      await this.shell('systemctl stop $0', unit)
    }
  }

  async runWithJangada({ name, text }: UnitFile): Promise<Report> {
    const unit = `web@${name}.service`
    const start = 'printf %s "$1" >/tmp/$0.container; jangada start /tmp/$0.container'
    const inspect = 'docker inspect $(docker ps -q --filter label=jangada.unit=$0)'
    try {
      await this.shell(start, `web@${name}`, text)
      const wait = { what: `${unit} has had its health check`, timeoutMs: 60_000 }
      const container = await until(this.#rack.clock, wait, async () => {
        const [found] = JSON.parse(await this.shell(inspect, unit)) as [Inspection]
        return !isQuick(found.Config) || found.State.Health?.Log?.[0] ? found : undefined
      })
      return await this.#report(container)
    } catch (error) {
      return failureOf(error)
    } finally {
      await orUndefined(this.shell('jangada destroy $0', unit))
    }
  }

  async #report(container: Inspection): Promise<Report> {
    const read = 'for _ in $(seq 600); do [ -e $0 ] && break; sleep 0.1; done; cat $0'
    const seen = await this.shell(read, `/proc/${container.State.Pid}/root/dev/shm/report`)
    return [...seen.split('\n'), ...settingsOf(container)]
      .map((line) =>
        /^(?:host|alias |variable HOSTNAME=)/.test(line)
          ? replaceDefaultHostname(line, container.Config.Labels, 'ID')
          : line,
      )
      .map((line) => line.replaceAll(container.Id.slice(0, 12), 'ID').replaceAll('10.8.', '10.9.'))
  }
}

const failureOf = (error: unknown): Report => [
  `failure ${String(error)
    .replace(/^.*: exit code \d+: /s, '')
    .replaceAll('\n', ' ')}`,
]

/** Whether the health check runs soon enough to wait for it. */
const isQuick = ({ Healthcheck }: Inspection['Config']): boolean =>
  Healthcheck?.Test !== undefined && (Healthcheck.Interval || Infinity) < 1e9

function settingsOf({ Name, State, Config, HostConfig, NetworkSettings }: Inspection): Report {
  const { Test = ['NONE'], ...times } = Config.Healthcheck ?? {}
  // An interval that is missing is 30 s for Docker, and never for Podman.
  const defaults = { Interval: Name.startsWith('/') ? 30e9 : 0, Timeout: 30e9, Retries: 3 }
  const health = { ...defaults, ...times }
  const hasCheck = Test[0] !== 'NONE' && health.Interval > 0
  const signal = Config.StopSignal?.replace(/^2$/, 'SIGINT') ?? 'SIGTERM'
  return [
    ...Object.entries(Config.Labels ?? {}).map(([key, value]) => `label ${key}=${value}`),
    ...Object.keys(Config.ExposedPorts ?? {}).map((port) => `exposed ${port}`),
    ...Object.entries(HostConfig.PortBindings ?? {}).flatMap(([port, bindings]) =>
      (bindings ?? []).map(
        ({ HostIp, HostPort }) => `port ${HostIp || '0.0.0.0'}:${HostPort}:${port}`,
      ),
    ),
    ...Object.entries(NetworkSettings.Networks ?? {}).flatMap(([network, { Aliases }]) =>
      // Podman's name server also answers for the name of the container.
      [...(Aliases ?? []), Name].map((alias) => `alias ${network} ${alias}`),
    ),
    `stop ${signal} ${Config.StopTimeout ?? 10}`,
    `log ${HostConfig.LogConfig.Type.replace('k8s-file', 'json-file')}`,
    `check ${State.Health?.Log?.[0]?.Output.trim() ?? ''}`,
    `health ${hasCheck ? JSON.stringify([Test.join(' '), Object.entries(health).map(String).toSorted()]) : 'none'}`,
  ]
}
