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
          fetch-depth: 0 # make compat builds the earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x
          cache: false # the tests run as root, whose caches the action cannot save
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 17
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: Run .ci/run as root, which the tests on ext4 need
        run: sudo env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME" "BASE=$BASE" .ci/run
        env:
          BASE: ${{ github.event.pull_request.base.sha || github.event.before }} # make precheck tests what has changed since
