/** The long stories of the pages that deploy `examples/shop`. */
import path from 'node:path'
import { inSections, type Story } from './story.ts'
import { workflowCommands } from './workflow.ts'

/** Shell functions that use the shop from a machine of the cluster. `sold` prints the orders of the first product. */
const shopClient = `shop() { curl -sSk -m 30 --resolve '*:443:10.77.0.50' "https://\${site:-shop}.example.com$@"; }
  on_staging() { site=staging "$@"; }
  sold() { shop / | sed -n 's/.*<p>\\([0-9]*\\) sold.*/\\1/p' | sed -n 1p; }
  has_sold() { [ "$(sold)" = "$1" ]; }`

/** Orders a product again and again until the file `updated` exists, and records each status. */
const startOrdering = `rm -f updated ordered; orders=$(sold)
  (until [ -e updated ]; do
    shop /products/1/orders -X POST -w '%{http_code}\\n' || true; sleep 0.2
  done >statuses 2>&1; touch ordered) &`

const everyOrderIsStored = `touch updated; eventually test -e ordered
  sort statuses | uniq -c; [ "$(sort -u statuses)" = 303 ]
  orders=$((orders + $(wc -l <statuses))); has_sold $orders`

/** Its first statement must be undone too. */
const failedMigrationChangesNothing = `echo 'DELETE FROM orders; SELECT missing' >web/migrations/003-wrong.sql
  if jangada compose up >up.output 2>&1; then exit 1; fi
  cat up.output; jangada compose history | grep 'automatic rollback'
  has_sold $orders; rm web/migrations/003-wrong.sql`

/** The cluster's CA is Pebble, whose root no client trusts. The client n4 is outside the cluster. */
const production: readonly Story[] = [
  {
    page: 'docs/how-to/production.md',
    prepare: shopClient,
    steps: {
      'jangada compose up': {
        prints: /^no failover for db: volume shop_db .*\nweb: https:\/\/shop.example.com \(/m,
      },
      'jangada secret': { prints: /shop.example.com .* valid until/, retriesUntilSuccess: true },
      curl: {
        on: 'n4',
        replace: { curl: 'curl -k' },
        prints: /Coconut[^]*0 sold/,
        retriesUntilSuccess: true,
      },
      'curl -X POST': { on: 'n4', replace: { curl: 'curl -k' } },
      patch: { before: 'has_sold 1' },
      'jangada compose up      # builds': {
        before: startOrdering,
        after: `${everyOrderIsStored}; shop / | grep 'From Ceará'; ${failedMigrationChangesNothing}`,
      },
      // The story of `docs/how-to/backup.md` has an S3 server.
      'jangada backup add': { replace: { 's3://shop-backups': '/srv/backups <<<secret' } },
      'jangada backup run': { after: 'jangada backup ls | grep complete' },
      'jangada compose exec': { before: 'eventually has_sold $orders', after: 'has_sold 0' },
      'jangada backup restore': { after: 'eventually has_sold $orders' },
    },
  },
]

const firstPassword = 'sesame'

/** Makes the page's directory that of the shop, and deploys it as `production.md` does. */
const withShop = `${shopClient}
  sql() { jangada compose -p shop exec -T db psql -U postgres -Atc "$1"; }
  cp -r examples/shop/. .; echo ${firstPassword} >db-password.txt
  jangada compose -f compose.yaml up; eventually shop /products/1/orders -X POST
  orders=$(sold); started=$(sql 'SELECT pg_postmaster_start_time()')`

const databaseHasNotRestarted = `[ "$(sql 'SELECT pg_postmaster_start_time()')" = "$started" ]`
const servesVersion1 = `[[ $(shop /) == *Coconut* && $(shop /) != *Ceará* ]]`

/** Staging runs version 2, which needs a migration. */
const staging: readonly Story[] = [
  {
    page: 'docs/how-to/staging.md',
    prepare: `${withShop}; patch -p1 <version-2.patch`,
    steps: {
      'jangada compose -f': { after: 'eventually on_staging has_sold 0' },
      'jangada compose -f compose.yaml -f staging.yaml up    # migrates': {
        after: `eventually on_staging has_sold $orders; on_staging shop / | grep 'From Ceará'
          on_staging shop /products/1/orders -X POST; on_staging has_sold $((orders + 1))`,
      },
    },
    cleanUp: `has_sold $orders; ${servesVersion1}; ${databaseHasNotRestarted}`,
  },
]

const actionsPage = 'docs/how-to/github-actions.md'
const workflow = workflowCommands(actionsPage, '.github/workflows/deploy.yml')

/** Debian's registry, which the test unpacks into `registry`, with TLS and the login ci:secret. */
const startRegistry = `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=registry \\
    -keyout registry.key -out registry.crt -addext subjectAltName=IP:10.77.0.1
  perl -le 'print "ci:", crypt("secret", q($2b$04$) . "." x 22)' >htpasswd
  echo '{ version: 0.1, storage: { filesystem: { rootdirectory: /var/lib/registry } }, auth: { htpasswd: { realm: test, path: htpasswd } },
    http: { addr: ":5000", tls: { certificate: registry.crt, key: registry.key } } }' >registry.yml
  systemd-run --same-dir registry/usr/bin/docker-registry serve registry.yml
  eventually curl -s --cacert registry.crt -u ci:secret https://10.77.0.1:5000/v2/`

const trustRegistry = 'install -D registry.crt /etc/docker/certs.d/10.77.0.1:5000/ca.crt'

const setUpRunner = `${shopClient}; ${trustRegistry}
  sed -i '/build: web/a\\    image: \${IMAGE:-}' compose.yaml; mv jangada-*.tgz .github/jangada.tgz
  npm_config_prefix=$PWD/npm DOCKER_CONFIG=$PWD/docker PATH=$PWD/npm/bin:${path.dirname(process.execPath)}:$PATH
  vars_REGISTRY=10.77.0.1:5000 vars_REGISTRY_USER=ci secrets_REGISTRY_PASSWORD=secret
  vars_JANGADA_ENDPOINT=https://10.77.0.50 secrets_JANGADA_TOKEN=$(cat token)
  secrets_DB_PASSWORD=${firstPassword}; rm db-password.txt`

/** The runner is n2, outside the cluster. The first commit has a wrong migration, and the second one is version 2. */
const githubActions: readonly Story[] = [
  {
    page: actionsPage,
    selects: inSections('Prepare the cluster'),
    prepare: `${withShop}; ${startRegistry}; ${trustRegistry}`,
    steps: {
      'jangada secret': {
        replace: { 'registry.example.com': '10.77.0.1:5000' },
        answers: { 'User name': 'ci', Password: 'secret' },
      },
      'jangada token': { replace: { '90d': '90d >token' } },
    },
  },
  {
    page: actionsPage,
    commands: workflow,
    on: 'n2',
    prepare: `${setUpRunner}; github_sha=1111111; echo 'SELECT missing' >web/migrations/002-wrong.sql`,
    steps: {
      '# Deploy': {
        exitCode: 1,
        prints: /pre-start hook 1 has failed[^]*The cluster goes back/,
        after: servesVersion1,
      },
    },
  },
  {
    page: actionsPage,
    commands: workflow,
    on: 'n2',
    prepare: 'github_sha=2222222; rm web/migrations/002-wrong.sql; patch -p1 <version-2.patch',
    steps: {
      '# Deploy': {
        before: startOrdering,
        after: `${everyOrderIsStored}; shop / | grep 'From Ceará'`,
      },
    },
  },
  {
    page: actionsPage,
    selects: inSections('Prepare the repository'),
    steps: { jangada: { prints: /automatic rollback.*\n.* github .* succeeded/ } },
    cleanUp: `${databaseHasNotRestarted}; jangada compose config`,
  },
]

/** Over the network, because PostgreSQL trusts its own container. */
const logIn = (user: string): string =>
  `jangada compose exec -T -e PGPASSWORD=$old db psql -h db -U ${user} -Atc 'SELECT current_user' postgres 2>&1`

/** A pool's open connections would hide a password that is removed too early, so the steps check that too. */
const changePassword = (from: string, to: string, prepare: string): Story => ({
  page: 'docs/how-to/database-password.md',
  prepare: `${prepare}; ${startOrdering}`,
  replace: {
    'CREATE ROLE web_2': `CREATE ROLE ${to}`,
    'ALTER ROLE web_2': `ALTER ROLE ${to}`,
    'ALTER ROLE postgres': `ALTER ROLE ${from}`,
  },
  steps: {
    'jangada compose up': {
      before: `sed -i s/web_2/${to}/ compose.override.yaml`,
      after: `sql 'SELECT DISTINCT usename FROM pg_stat_activity WHERE client_addr <> $$127.0.0.1$$' | diff - <(echo ${to})
        ${logIn(from)} | grep -x postgres`,
    },
  },
  cleanUp: `(${logIn(from)} || true) | grep 'password authentication failed'
    ${everyOrderIsStored}; ${databaseHasNotRestarted}`,
})

const databasePassword: readonly Story[] = [
  changePassword('postgres', 'web_2', `${withShop}; old=${firstPassword}`),
  changePassword('web_2', 'web_3', 'old=$(cat web-password.txt)'),
]

export const shopStories = { production, staging, githubActions, databasePassword }
