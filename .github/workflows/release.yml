name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  release:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -F "project(holdfast VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/in-debian ./dev release
      - run: >-
          docker build --tag "holdfast:${GITHUB_REF_NAME#v}"
          --file deploy/Containerfile build/release
      - name: Attach the files to a draft, which a maintainer publishes
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag
          --notes "See CHANGELOG.md." build/release/*
        env:
          GH_TOKEN: ${{ github.token }}
