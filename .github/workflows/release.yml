name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: |
          sudo apt-get update
          sudo apt-get install -y rpm musl-tools gcc-aarch64-linux-gnu libc6-dev-arm64-cross
          rustup target add x86_64-unknown-linux-musl aarch64-unknown-linux-musl
      - run: deploy/build
      - uses: actions/upload-artifact@v4
        with:
          name: unsigned
          path: dist
  # On a machine of its own, where no dependency's build script has run.
  sign:
    needs: build
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: sigstore/cosign-installer@v4.0.0
      - uses: actions/download-artifact@v4
        with:
          name: unsigned
          path: dist
      - run: |
          (umask 077 && printenv RELEASE_KEY >"$RUNNER_TEMP/release.key")
          deploy/build --sign-only --key "$RUNNER_TEMP/release.key"
        env:
          RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
          COSIGN_PASSWORD: ${{ secrets.RELEASE_KEY_PASSWORD }}
      - uses: actions/upload-artifact@v4
        with:
          name: portolan-${{ github.ref_name }}
          path: dist
