# Every step is a script in .ci, so it also runs without this host.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: swift:6.3-bookworm
      # The tests make network namespaces, and orphans that need a reaper.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/prepare-container
      - run: .ci/run

  api:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: swift:6.3-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0
      - run: .ci/prepare-container
      - run: .ci/api

  macos:
    runs-on: macos-26
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/macos

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    # GitHub's own runners end a job after six hours, which is too short for the release check.
    runs-on: ${{ vars.LONG_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 1440
    container:
      image: swift:6.3-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The releases are built from the history.
          fetch-depth: 0
      - run: .ci/prepare-container
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make ${{ github.event_name == 'schedule' && 'upgrade' || 'release-check' }}
