#!/usr/bin/env bash
# Prometheus' client for Node adds up two series whose label values differ only in the place of a "|".
#
# Expected: a label's value may be any text, so different values are different series, as in prom-client, its predecessor.
# What happens: the library's key of a series is its values, joined with "|". The second series is counted under the labels of the first.
set -euo pipefail
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
npm install --silent --no-audit --no-fund --prefix . @prometheus-io/client@0.16.1 prom-client@15.1.3 >/dev/null
cat >main.cjs <<'END'
const { Counter } = require(process.argv[2])
const counter = new Counter({ name: 'runs_total', help: 'Runs.', labelNames: ['input', 'output'] })
counter.inc({ input: 'cat|sort', output: 'uniq' })
counter.inc({ input: 'cat', output: 'sort|uniq' })
counter.get().then(({ values }) => console.log(values.map(({ value }) => value).join(' ')))
END
new=$(node main.cjs @prometheus-io/client)
old=$(node main.cjs prom-client)
echo "values of the series in @prometheus-io/client 0.16.1: $new; in prom-client 15.1.3: $old"
[ "$new" = 2 ] && [ "$old" = '1 1' ]
