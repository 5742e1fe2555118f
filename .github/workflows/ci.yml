# This workflow has not run yet: it has only been checked with actionlint. Its first run is also the
# first test of aeorsync on real Windows and macOS, so failures there may be bugs in aeorsync.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # Mondays at 04:17 UTC
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  linux:
    name: Linux, all checks and tests
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # .ci/run needs root and Debian 12.
      image: python:3.15-slim-bookworm
      # --privileged allows network namespaces, FUSE and strace. --init reaps the services that tests
      # detach. Chromium needs more shared memory than the default. The volume puts the tests' files
      # on an ordinary file system instead of overlayfs.
      options: --privileged --init --shm-size 2g --volume /tmp
    env:
      LANG: C.UTF-8
      DEBIAN_FRONTEND: noninteractive
    steps:
      # scripts/install-all installs everything else. Without Git, the checkout would be no repository.
      - name: Install the base system
        run: |
          apt-get update -qq
          apt-get install -qq -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # a check counts the commits since .ci/rotation
          persist-credentials: false
      # Git refuses to work in a directory that another user owns.
      - name: Make root the owner of the checkout
        run: chown -R root:root .
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # Without an environment, this only puts micromamba on PATH.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/run --all

  # Users get the newest versions that pyproject.toml allows, not those in requirements.lock. This job
  # finds a release of a dependency that breaks aeorsync.
  newest:
    name: Linux, tests with the newest dependencies
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # The same container as above, so that a failure points to a dependency.
      image: python:3.15-slim-bookworm
      options: --privileged --init --shm-size 2g --volume /tmp
    env:
      LANG: C.UTF-8
      DEBIAN_FRONTEND: noninteractive
    steps:
      # Tests that need another program, such as a browser or a proxy, are skipped, and listed at the end.
      - name: Install the base system
        run: |
          apt-get update -qq
          apt-get install -qq -y --no-install-recommends \
            ca-certificates curl fuse3 git iproute2 libglib2.0-bin netbase openssl postgresql procps \
            rsync systemd tzdata vim xz-utils
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Make root the owner of the checkout
        run: chown -R root:root .
      # scripts/install and scripts/test would install the versions in requirements.lock.
      - name: Install the newest allowed dependencies
        run: |
          python3 -m venv .venv
          .venv/bin/python -m pip install --editable '.[build,test]'
          .venv/bin/python -m pip freeze
      - name: Run the tests
        run: .venv/bin/python -m pytest --all -n auto --dist loadscope --no-loadscope-reorder --ignore=tests/house

  portable:
    name: ${{ matrix.system }}, portable tests and check-system
    if: github.event_name != 'schedule'
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - system: windows-latest
          - system: macos-latest
            # tests/system/conftest.py runs coroutines only on Windows.
            pytest_options: -o anyio_mode=auto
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
      # requirements.lock is for Linux, so this installs the newest versions, as a user does.
      - name: Install aeorsync and the test tools
        id: install
        run: python -m pip install . hypothesis pytest pytest-timeout
      - name: Check the system
        run: aeorsync check-system "$RUNNER_TEMP"
      # tests/conftest.py needs Linux, so both steps leave it out. In the first one, -P and the empty
      # pythonpath make the tests import the installed package.
      - name: Test the platform layer
        if: ${{ !cancelled() && steps.install.outcome == 'success' }}
        run: python -P -m pytest --confcutdir tests/system -o pythonpath= ${{ matrix.pytest_options }} tests/system
      - name: Test the pure logic and the message formats
        if: ${{ !cancelled() && steps.install.outcome == 'success' }}
        run: python -X utf8 -m pytest --noconftest --ignore tests/core/test_text_merge_against_git.py tests/core tests/wire
