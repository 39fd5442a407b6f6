name: Nightly
on:
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:
permissions:
  contents: read

jobs:
  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: debian:12
      # LeakSanitizer inspects the process with ptrace.
      options: --privileged --init
    steps:
      - run: apt-get update -q && apt-get install -q -y git && git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - run: scripts/check-deep fuzz
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: fuzz
          path: |
            build-logs
            build-fuzz/crashes

  simulation:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: debian:12
      # A simulation creates namespaces.
      options: --privileged --init
    steps:
      - run: apt-get update -q && apt-get install -q -y git && git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
      - run: DUNLIN_SEED=$GITHUB_RUN_ID scripts/test system
      - run: scripts/check-deep fault-search
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: simulation
          path: build-logs
