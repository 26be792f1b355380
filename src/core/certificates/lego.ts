/** Everything that is specific to lego 4: the unit file of its job, its machine, and its output. */
import { type DnsChallengeSettings, legoSecrets } from '../../base/network/lego.ts'
import { resultsPath } from '../../base/units/jobs.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'

/** The job's only result. */
export const chainFile = 'chain.crt'
/** lego files an account without a contact under this name. */
const anonymousAccount = 'noemail@example.com'

/**
 * The errors of some providers quote their credentials, and the logs of a container are shown as they are. So this awk
 * program removes the values of all variables, and the queries of URLs, where a value may be encoded. The longest value
 * goes first, because a password may contain the user's name.
 */
const redaction = `BEGIN {
  for (name in ENVIRON)
    for (n = split(ENVIRON[name], lines, "\\n"); n > 0; n--) values[lines[n]] = 1
}
{
  while (1) {
    longest = ""
    for (value in values) if (length(value) > length(longest) && index($0, value)) longest = value
    if (length(longest) < 6) break
    at = index($0, longest)
    $0 = substr($0, 1, at - 1) "..." substr($0, at + length(longest))
  }
  gsub(/[?][^ "]+/, "?...")
  print
  fflush()
}`

/** Without a key at its path, lego would register a new account for each order. */
const script = `cd /tmp
mkdir -p "\${1%/*}"
ln -s /run/secrets/${legoSecrets.account} "$1"
echo "$2" >request.pem
if [ -n "$3" ]; then echo "$3" >root.pem; export LEGO_CA_CERTIFICATES=/tmp/root.pem; fi
shift 3
/lego --path=/tmp --csr=request.pem --filename=chain --accept-tos "$@" run 2>&1 | awk '${redaction}'
test -f certificates/${chainFile}
cp certificates/${chainFile} ${resultsPath}`

export interface LegoOrder {
  readonly dns: DnsChallengeSettings
  readonly url: string
  readonly rootPem: string | undefined
  readonly email: string | undefined
  /** The job never has the key of the certificate. */
  readonly csrPem: string
  readonly machineId: string
}

/** One word of `ExecStart=`, in which nothing is expanded. */
const quote = (word: string): string => JSON.stringify(word).replaceAll(/[$%]/g, '$&$&')

export function legoUnitFile({ dns, url, rootPem, email, csrPem, machineId }: LegoOrder): string {
  const server = (url.split('/')[2] ?? '').replaceAll(':', '_')
  const account = email ?? anonymousAccount
  const scriptArguments = [
    `accounts/${server}/${account}/keys/${account}.key`,
    csrPem,
    rootPem ?? '',
    `--server=${url}`,
    // Also if it is empty: LEGO_EMAIL in the secret would choose another account.
    `--email=${email ?? ''}`,
    `--dns=${dns.provider}`,
    ...dns.resolvers.map((each) => `--dns.resolvers=${each}`),
  ]
  const words = [
    `--secret ${legoSecrets.provider},type=env-file --secret ${legoSecrets.account}`,
    '--user 65534:65534 --read-only --tmpfs /tmp --cap-drop ALL --security-opt no-new-privileges',
    `--entrypoint sh ${dns.image} -ec ${quote(script)} lego`,
    ...scriptArguments.map(quote),
  ]
  return `[Unit]
Description=Orders a certificate with the DNS challenge

[Service]
TimeoutStopSec=1
ExecStart=/usr/bin/docker run ${words.join(' \\\n  ')}

[X-Fleet]
MachineID=${machineId}
`
}

/**
 * The credentials can redirect whole domains, so only a machine that may vote gets them. After a failure the next one
 * is chosen, because the machine may have been the cause.
 */
export function chooseLegoMachine(
  machines: readonly MachineRecord[],
  failures: number,
): MachineRecord | undefined {
  const fit = machines
    .filter(
      ({ roleCeiling, status, drain }) => roleCeiling === 'voter' && status === 'ready' && !drain,
    )
    .toSorted(
      (a, b) => (a.conditions?.length ?? 0) - (b.conditions?.length ?? 0) || (a.id < b.id ? -1 : 1),
    )
  return fit[failures % fit.length]
}

/** lego's last line has the cause of its failure. */
export const legoFailureIn = (output: string): string =>
  (output.trim().split('\n').at(-1) ?? '').replace(/^[\d/]{10} [\d:]{8}/, '').trim()
