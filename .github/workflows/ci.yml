name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # to find the change, and to build the last release
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Run .ci/run as root, as the shards run
        run: sudo env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME" "BASE=$BASE" RACE_SECONDS=900 .ci/run # the race detector starts with empty caches here
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }} # make race tests what has changed since
