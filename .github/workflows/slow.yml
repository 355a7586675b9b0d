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
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # As root, the tests install the packages that they lack, and can create network namespaces.
      - run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env env "PATH=$PATH" ./dev areas --again --shard "$SHARD/7"
