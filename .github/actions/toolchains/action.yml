name: toolchains
description: Installs what .ci/run and make verify expect on a machine.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: 1.27.x
        cache: false # the tests run as root, whose caches the action cannot save
    - uses: actions/setup-java@v4
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-python@v5
      with:
        python-version-file: .python-version
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
