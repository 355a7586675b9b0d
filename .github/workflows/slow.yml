# Runs every area of the slow tests, in shards. The release workflow needs them too.
name: Slow tests

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  areas:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    env:
      BARNABAS_INTEROP: required
      SHARD: ${{ matrix.shard }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-go@v6
        with:
          go-version-file: examples/go/go.mod
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Ubuntu's default GCC cannot compile C23.
      - run: for name in cc gcc; do sudo ln -s /usr/bin/gcc-14 "/usr/local/bin/$name"; done
      # As root, the tests install the packages that they lack, and can create network namespaces.
      - run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env env "PATH=$PATH" ./dev areas --again --shard "$SHARD/7"
