name: Test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm run check

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The set-up fails where "npm test" would leave tests out.
      - run: .github/in-debian.sh sh -c 'npm run setup && npm test'
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: |
            .cache/*.log
            .cache/failed-racks
          include-hidden-files: true
          retention-days: 14
