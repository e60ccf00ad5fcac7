name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"] # make release pushes it

permissions:
  contents: write
  packages: write

jobs:
  publish:
    runs-on: ubuntu-24.04 # has skopeo, helm and gh
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - run: make publish VERSION="$GITHUB_REF_NAME"
        env:
          REGISTRY: ${{ vars.REGISTRY }} # GitHub's container registry and the owner, as HOST/OWNER
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
