name: Each change

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  verify:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the rolling upgrade builds the latest release
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: bash .ci/run
