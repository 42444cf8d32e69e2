name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  packages: write
jobs:
  release:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # Lint and the upgrade tests read the history.
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -F "project(holdfast VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
      - uses: mamba-org/setup-micromamba@v2
      # One container does both, so that the programs that are published are the ones that passed.
      - name: Run the tests, and build the files
        run: .ci/in-debian sh -c '.ci/run && ./dev release'
      - name: Build the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          echo "IMAGE=$image" >>"$GITHUB_ENV"
          docker build --tag "$image" --file deploy/Containerfile build/release
      - name: Run the image
        run: deploy/release/try_image.sh "$IMAGE"
      - name: Publish the image
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker push "$IMAGE"
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Attach the files to a draft, which a maintainer publishes
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag
          --notes "See CHANGELOG.md. The image is $IMAGE." build/release/*
        env:
          GH_TOKEN: ${{ github.token }}
