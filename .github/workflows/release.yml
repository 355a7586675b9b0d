# Builds a release on Linux, then tests its bundles, wheels and libraries on real machines.
# It publishes nothing: the result is the workflow artifact `dist`.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  slow:
    uses: ./.github/workflows/slow.yml

  build:
    needs: slow
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: ./dev release
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
          compression-level: 0
          if-no-files-found: error

  smoke:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, platform: linux-x86_64, wheel: manylinux_2_17_x86_64 }
          - { runner: ubuntu-24.04-arm, platform: linux-aarch64, wheel: manylinux_2_17_aarch64 }
          - { runner: macos-15-intel, platform: macos-x86_64, wheel: macosx_11_0_x86_64 }
          - { runner: macos-15, platform: macos-aarch64, wheel: macosx_11_0_arm64 }
          - { runner: windows-2025, platform: windows-x86_64, wheel: win_amd64 }
    name: smoke (${{ matrix.platform }})
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      PLATFORM: ${{ matrix.platform }}
      WHEEL: ${{ matrix.wheel }}
      SCRIPTS: ${{ startsWith(matrix.platform, 'windows') && 'Scripts' || 'bin' }}
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - name: Verify the checksums
        run: |
          if [ "$RUNNER_OS" = macOS ]; then tool=(shasum --algorithm 256); else tool=(sha256sum); fi
          "${tool[@]}" --check --quiet SHA256SUMS
        working-directory: dist
      - name: Install the suite's client
        run: python -m pip install --constraint constraints.txt pytest pytest-timeout confluent-kafka
      - name: Test the bundle
        run: |
          mkdir bundle
          tar -xzf dist/barnabas-*-"$PLATFORM".tar.gz -C bundle --strip-components 1
          BARNABAS_SMOKE_COMMAND="'$GITHUB_WORKSPACE/bundle/bin/barnabas'" python -m pytest --noconftest tests/smoke
      - name: Test the wheel
        if: ${{ !cancelled() }}
        run: |
          python -m venv installed
          "installed/$SCRIPTS/pip" install --constraint constraints.txt "$(ls dist/*"$WHEEL".whl)[web,registry,testing]"
          BARNABAS_SMOKE_COMMAND="'$GITHUB_WORKSPACE/installed/$SCRIPTS/barnabas'" python -m pytest --noconftest tests/smoke

  libraries:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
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
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - name: Find the release's URL
        run: node -p '"RELEASES=" + url.pathToFileURL("dist").href' >> "$GITHUB_ENV"
      # Each library has its own cache, so that each unpacks the bundle.
      - name: Test the Java library
        run: |
          export BARNABAS_CACHE="$RUNNER_TEMP/java"
          mvn -B -f examples/java test
          mvn -B -f examples/spring-boot test
      - name: Test the Go library
        if: ${{ !cancelled() }}
        run: |
          GOPROXY="$RELEASES/go,$(go env GOPROXY)"
          export GOPROXY GONOSUMDB=barnabas.test BARNABAS_CACHE="$RUNNER_TEMP/go"
          go get barnabas.test/barnabastest@latest
          go run barnabas.test/barnabastest/fetch
          go test ./...
        working-directory: examples/go
      - name: Test the Node.js library, from a registry on this machine
        if: ${{ !cancelled() }}
        run: |
          export BARNABAS_CACHE="$RUNNER_TEMP/node"
          mkdir registry
          cp tests/release/verdaccio.package.json registry/package.json
          (cd registry && npm install)
          cat > registry/config.yaml <<EOF
          storage: storage
          max_body_size: 100mb
          uplinks: { public: { url: "$(npm config get registry)" } }
          packages:
            "barnabas-*": { access: \$all, publish: \$all }
            "**": { access: \$all, proxy: public }
          log: { type: stdout, level: warn }
          EOF
          node registry/node_modules/verdaccio/bin/verdaccio -c registry/config.yaml -l 127.0.0.1:4873 &
          trap 'kill $!' EXIT
          curl --fail --silent --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:4873/-/ping
          npm config set //127.0.0.1:4873/:_authToken anonymous
          bash dist/npm/publish.sh http://127.0.0.1:4873
          cd examples/node
          npm install --registry http://127.0.0.1:4873
          npm test
