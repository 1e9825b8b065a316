name: verify

on:
  workflow_dispatch:
  workflow_call:
    inputs:
      target:
        description: verify or nightly
        type: string
        default: verify

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      shards: ${{ steps.list.outputs.shards }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.27.x
          cache: false
      - id: list
        run: |
          shards=$(go run ./internal/testing/verify -names)
          echo "shards=$shards" >>"$GITHUB_OUTPUT"

  shard:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.list.outputs.shards) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # to build the earlier releases
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Run as root, which the tests on ext4 and of the image need
        run: sudo env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME" make "$TARGET" "SHARDS=$SHARD"
        env:
          TARGET: ${{ inputs.target || 'verify' }}
          SHARD: ${{ matrix.shard }}
      - name: Keep the inputs on which a fuzz target failed
        if: failure() && matrix.shard == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz/"
