name: nightly

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        # A job may take six hours, so the steps of scripts/nightly.sh are spread over several.
        include:
          - {target: vulnerabilities}
          - {target: peers}
          - {target: nightly, steps: tests}
          - {target: nightly, steps: fuzz}
          - {target: nightly, steps: sweeps models wal streams mirrors}
          - {target: nightly, steps: cuts starts ext4 kills}
          - {target: nightly, steps: s3 restarts versions replicas keyed objects wipes outage}
          - {target: nightly, steps: lakes tables memory json sql}
          - {target: nightly, steps: compat interop}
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
      - uses: mamba-org/setup-micromamba@v2 # make peers installs databases and Kubernetes with it
        with:
          init-shell: none
      - name: Run as root, which the tests on ext4 and of the image need
        run: sudo env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME" "STEPS=$STEPS" make "$TARGET"
        env:
          TARGET: ${{ matrix.target }}
          STEPS: ${{ matrix.steps }}
      - name: Keep the inputs on which a fuzz target failed
        if: failure() && matrix.steps == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz/"
