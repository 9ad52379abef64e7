name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # make releases builds each release
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # Each run has seeds that no earlier one had. A repeated run keeps its number, and so its seeds.
      - run: make --keep-going long lincheck host-jobs race-rest RUNS=10000 KILLMINUTES=10 FIRST_SEED=$((1000001 + 10000 * GITHUB_RUN_NUMBER))
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: evidence
          path: |
            bin/
            **/testdata/fuzz/
