name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # Tests with namespaces and container runtimes need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
