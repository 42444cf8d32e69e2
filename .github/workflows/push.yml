name: Push
on:
  push:
    branches: ["**"]
  pull_request:
permissions:
  contents: read
concurrency:
  group: push-${{ github.ref }}
  cancel-in-progress: true
jobs:
  ci:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # Lint and the upgrade tests read the history.
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/in-debian .ci/run
