name: Nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  slow:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .github/in-debian.sh sh -c 'npm run setup && npm test -- --slow'
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-slow
          path: |
            .cache/*.log
            .cache/failed-racks
          include-hidden-files: true
          retention-days: 14

  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      max-parallel: 5
      matrix:
        # These need only npm and Debian's packages, and emulate no machines.
        test:
          - damaged-input
          - floating-address
          - host-losses
          - large-service
          - mixed-faults
          - packages
          - seeds
          - steady-requests
          - systemd
          - volumes-simulated
          - year
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .github/in-debian.sh npm run test:long -- "$TEST"
        env:
          TEST: ${{ matrix.test }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.test }}
          path: |
            .cache/*.log
            .cache/failed-racks
          include-hidden-files: true
          retention-days: 14

  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The test takes Traefik from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ github.workspace }}/.cache/bin/micromamba
          init-shell: none
          post-cleanup: none
      - run: >-
          .github/in-debian.sh sh -c "install .cache/bin/micromamba /usr/local/bin &&
          npm run test:long -- soak --minutes 60 --seed $GITHUB_RUN_NUMBER"
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-soak
          path: |
            .cache/*.log
            .cache/soak
          include-hidden-files: true
          retention-days: 14

  # What a contributor without root or Debian runs.
  other-systems:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, macos-latest]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm run check
      - run: npm test
